// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/provider/sriov"
	"github.com/weftnet/weft/internal/dra/state"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// A completed pod has passed its shared claim on, and the runtime still lists its sandbox. Without
// ErrSandboxGone the NRI plugin would report it as WithoutDevice.
func TestStoppedSandboxOfSharedClaim(t *testing.T) {
	log, server, host := slog.New(slog.DiscardHandler), kubetest.New(t), kerneltest.NewHost()
	server.Apply(`
kind: Pod
metadata: {name: first, uid: u1}
spec: {nodeName: n1, resourceClaims: [{name: net, resourceClaimName: net}]}
status: {phase: Succeeded}
`)
	cluster, clusterErr := informers.New(informers.Config{NodeName: "n1", Kubeconfig: server.Kubeconfig(nil)}, log)
	store, storeErr := state.New(log, device.SRIOV)
	h, err := handover.New(handover.Config{StateDir: t.TempDir(), Store: store, Kernel: host, Log: log})
	if err := errors.Join(clusterErr, storeErr, err); err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { _ = cluster.Run(ctx) })
	<-cluster.Synced()
	store.Put(device.Allocation{
		DeviceName: "vf", Manager: device.SRIOV, PreparedDevice: sriov.Device{Driver: "iavf"}, Pool: "fast",
		PodUID: "u2", ClaimUID: "c1", Claim: types.NamespacedName{Namespace: "default", Name: "net"},
	})
	guarded := guardedHandover{h, &Driver{cluster: cluster, store: store, log: log}}
	for path, stopped := range map[string]bool{host.AddNamespace("/run/netns/live").Path: false, "/run/netns/gone": true} {
		_, err := guarded.Attach(ctx, handover.Sandbox{PodUID: "u1", ID: "s1", Namespace: path, Yields: true})
		if err == nil || errors.Is(err, handover.ErrSandboxGone) != stopped {
			t.Errorf("sandbox at %s: %v", path, err)
		}
	}
}
