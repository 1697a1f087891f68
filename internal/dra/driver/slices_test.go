// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/weftnet/weft/internal/dra/kubelet"
	"github.com/weftnet/weft/internal/dra/kubelet/kubelettest"
)

type deaf struct{ kubeletplugin.DRAPlugin }

func (deaf) HandleError(context.Context, error, string) {}

// Deleted slices that cannot be recreated are reported until they are back. Repeated helper errors do
// not postpone the check.
func TestDeletedSlicesShow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		name := "networkdriver.cilium.io"
		slice := &resourceapi.ResourceSlice{
			Name: "s",
			Spec: resourceapi.ResourceSliceSpec{
				Driver:   name,
				NodeName: new("n1"),
				Pool:     resourceapi.ResourcePool{Name: "n1/fast"},
				Devices:  []resourceapi.Device{{Name: "dummy0"}},
			},
		}
		client := kubelettest.API("n1", slice)
		all := client.ResourceV1().ResourceSlices()
		d := New(Config{Node: "n1", Client: client, Log: slog.New(slog.DiscardHandler)})
		d.registered(name, kubelet.Status{Registered: true})
		shows := func() string {
			d.mu.Lock()
			defer d.mu.Unlock()
			if err := d.problems[slicesSubject(name)]; err != nil {
				return err.Error()
			}
			return ""
		}

		a := newDesiredSlices(deaf{})
		a.set(resourceslice.DriverResources{Pools: map[string]resourceslice.Pool{"n1/fast": {Slices: []resourceslice.Slice{{Devices: slice.Spec.Devices}}}}})
		ctx, cancel := context.WithCancel(t.Context())
		var looking sync.WaitGroup
		looking.Go(func() { d.verifySlices(ctx, name, a) })
		defer looking.Wait()
		defer cancel()
		time.Sleep(time.Hour)
		if text := shows(); text != "" {
			t.Fatalf("slices are complete, but got problem %q", text)
		}

		if err := all.Delete(t.Context(), "s", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		for range 8 { // more often than the check delay
			a.HandleError(t.Context(), errors.New("admission says no"), "processing ResourceSlice objects")
			time.Sleep(verifyDelay / 4)
		}
		if text := shows(); !strings.Contains(text, "is missing 1 of 1 devices, including n1/fast/dummy0") || !strings.Contains(text, "admission says no") {
			t.Errorf("status is %q", text)
		}

		if _, err := all.Create(t.Context(), slice, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * maxVerifyDelay)
		if text := shows(); text != "" {
			t.Errorf("slices are restored, but got problem %q", text)
		}
	})
}
