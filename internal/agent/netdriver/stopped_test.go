// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"context"
	"log/slog"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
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
	log := slog.New(slog.DiscardHandler)
	server := kubetest.New(t)
	server.Apply(`
kind: Pod
metadata: {name: first, uid: u1}
spec: {nodeName: n1, resourceClaims: [{name: net, resourceClaimName: net}]}
status: {phase: Succeeded}
`)
	cluster, err := informers.New(informers.Config{NodeName: "n1", Kubeconfig: server.Kubeconfig(nil)}, log)
	require.NoError(t, err)

	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { _ = cluster.Run(ctx) })
	<-cluster.Synced()

	store, err := state.New(log, device.SRIOV)
	require.NoError(t, err)
	store.Put(device.Allocation{
		DeviceName:     "vf",
		Manager:        device.SRIOV,
		PreparedDevice: sriov.Device{Driver: "iavf"},
		Pool:           "fast",
		PodUID:         "u2",
		ClaimUID:       "c1",
		Claim:          types.NamespacedName{Namespace: "default", Name: "net"},
	})

	host := kerneltest.NewHost()
	h, err := handover.New(handover.Config{StateDir: t.TempDir(), Store: store, Kernel: host, Log: log})
	require.NoError(t, err)
	defer h.Close()
	guarded := guardedHandover{h, &Driver{cluster: cluster, store: store, log: log}}
	attach := func(netns string) error {
		_, err := guarded.Attach(ctx, handover.Sandbox{PodUID: "u1", ID: "s1", Namespace: netns, Yields: true})
		return err
	}

	liveErr := attach(host.AddNamespace("/run/netns/live").Path)
	stoppedErr := attach("/run/netns/gone")

	assert.Error(t, liveErr, "another pod holds the claim")
	assert.NotErrorIs(t, liveErr, handover.ErrSandboxGone)
	assert.ErrorIs(t, stoppedErr, handover.ErrSandboxGone)
}
