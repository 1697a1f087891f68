// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	resourceapi "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	draclient "k8s.io/dynamic-resource-allocation/client"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/kubelet/kubelettest"
	"github.com/weftnet/weft/internal/eventually"
)

// written returns the device counts of each pool's slices, and describes any inconsistency.
func written(t *testing.T, client *kubelettest.Clientset) (sizes map[string][]int, bad string) {
	t.Helper()
	list, err := client.ResourceV1().ResourceSlices().List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	sizes = map[string][]int{}
	generations := map[string]int64{}
	slices.SortFunc(list.Items, func(a, b resourceapi.ResourceSlice) int { return strings.Compare(a.Name, b.Name) })
	for _, s := range list.Items {
		pool := s.Spec.Pool
		if g, seen := generations[pool.Name]; seen && g != pool.Generation {
			bad = "generations differ in " + pool.Name
		}
		generations[pool.Name] = pool.Generation
		sizes[pool.Name] = append(sizes[pool.Name], len(s.Spec.Devices))
	}
	for _, s := range list.Items {
		if s.Spec.Pool.ResourceSliceCount != int64(len(sizes[s.Spec.Pool.Name])) {
			bad = "a slice of " + s.Spec.Pool.Name + " counts others"
		}
	}
	return sizes, bad
}

// writes counts the requests that change something.
func writes(client *kubelettest.Clientset) int {
	n := 0
	for _, a := range client.Actions() {
		if !slices.Contains([]string{"get", "list", "watch"}, a.GetVerb()) {
			n++
		}
	}
	return n
}

// With the upstream slice controller, multi-slice pools are complete and unchanged slices are not
// rewritten.
func TestThroughTheController(t *testing.T) {
	client := kubelettest.API("n1")
	store := newStore(t)
	store.Restored()
	report := store.OnDevices(device.Dummy)
	report(dummies(300))

	var controller *resourceslice.Controller
	handedOn := make(chan struct{}, 10)
	p := New(Options{
		Store: store,
		Log:   slog.New(slog.DiscardHandler),
		Publish: func(ctx context.Context, r resourceslice.DriverResources) error { // as the plugin helper does
			defer func() { handedOn <- struct{}{} }()
			if controller != nil {
				controller.Update(&r)
				return nil
			}
			var err error
			controller, err = resourceslice.StartController(ctx, resourceslice.Options{
				DriverName: driver,
				KubeClient: client,
				Resources:  &r,
				Owner:      &resourceslice.Owner{APIVersion: "v1", Kind: "Node", Name: "n1", UID: "u1"},
				ErrorHandler: func(_ context.Context, err error, msg string) {
					if ctx.Err() == nil {
						t.Errorf("controller: %s: %v", msg, err)
					}
				},
			})
			return err
		},
	})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		controller.Stop()
	}()

	expect := func(what string, want map[string][]int) {
		t.Helper()
		<-handedOn
		eventually.NoError(t, what, func() error {
			if got, bad := written(t, client); bad != "" || !maps.EqualFunc(want, got, slices.Equal) {
				return fmt.Errorf("%s; slices (-want +got):\n%s", bad, cmp.Diff(want, got))
			}
			return nil
		})
	}
	p.Set(Config{Driver: driver, Node: "n1", Pools: everything("fast")})
	expect("300 devices", map[string][]int{"n1/fast": {128, 128, 44}})

	before := writes(client)
	report(dummies(300))
	p.Set(Config{Driver: driver, Node: "n1", Pools: everything("fast")})
	row := device.Allocation{DeviceName: "dummy7", Manager: device.Dummy, Pool: "fast", PreparedDevice: dummies(8)[7]}
	store.Put(row)
	store.Remove(row.Key())
	report(dummies(299)) // remove the last device of one slice
	expect("device removed", map[string][]int{"n1/fast": {128, 128, 43}})
	if n := writes(client) - before; n > 3 {
		t.Errorf("%d writes to remove one device from three slices", n)
	}

	p.Set(Config{Driver: driver, Node: "n1", Pools: everything("other")})
	expect("another pool", map[string][]int{"n1/other": {128, 128, 43}})
	report(nil)
	expect("an empty pool", map[string][]int{"n1/other": {0}})
	p.Set(Config{Driver: driver, Node: "n1"})
	expect("withdrawn", map[string][]int{})
}

// Identical nodes must not publish the same driver, pool and device name.
func TestTwoNodesShareNoDevice(t *testing.T) {
	type id struct{ pool, device string }
	seen := map[id]string{}
	for _, node := range []string{"n1", "n2", "n1.example.com"} {
		r, problems := Build(Config{Driver: driver, Node: node, Pools: everything("sriov-pool")}, many(8), nil, resourceslice.DriverResources{})
		if len(problems) > 0 {
			t.Fatalf("problems: %q", problemTexts(problems))
		}
		for pool, p := range r.Pools {
			for _, s := range p.Slices {
				for _, d := range s.Devices {
					if other, twice := seen[id{pool, d.Name}]; twice {
						t.Errorf("%s/%s is of %s and %s", pool, d.Name, other, node)
					}
					seen[id{pool, d.Name}] = node
					if got := *d.Attributes[AttributePool].StringValue; got != "sriov-pool" {
						t.Errorf("attribute pool is %q, want the configured name", got)
					}
				}
			}
		}
	}
	if len(seen) != 24 {
		t.Errorf("%d devices, want 24", len(seen))
	}
}

// The slice controller deletes a slice twice if its cache is behind, so the fake must answer that request.
func TestFakeAPIWithoutTheSlice(t *testing.T) {
	client := draclient.New(kubelettest.API("n1"))
	if err := client.ResourceSlices().Delete(t.Context(), "gone", metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("got %v, want NotFound", err)
	}
	if got := client.CurrentAPI(); got != "V1" {
		t.Errorf("the client continues with %s, want V1", got)
	}
}
