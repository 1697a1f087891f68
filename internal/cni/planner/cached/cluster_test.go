// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cached_test

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/apiserver"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

const clusterObjects = `{kind: Namespace, metadata: {name: default, uid: other}}
---
{kind: Namespace, metadata: {name: kube-system, uid: cluster-1}}
---
{kind: Pod, metadata: {name: launcher, labels: {kubevirt.io: virt-launcher, vmi.kubevirt.io/id: fedora}}, spec: {nodeName: n1}}`

func TestBothSourcesIdentifyAVMAlike(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(clusterObjects)
	direct, err := apiserver.Open(t.Context(), server.Kubeconfig(nil), t.TempDir())
	require.NoError(t, err)
	defer direct.Close()

	for name, source := range map[string]interface {
		planner.Source
		planner.ClusterSource
	}{"the agent": start(t, server).ready().Source, "no agent": direct} {
		id, err := source.ClusterID(t.Context())
		require.NoError(t, err, name)
		pod, err := source.Pod(t.Context(), "default", "launcher")
		require.NoError(t, err, name)

		assert.Equal(t, "cluster-1", id, name)
		assert.Equal(t, "fedora", pod.VMName, name)
	}
}

func TestLearnedClusterIDOutlastsAnOutage(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(clusterObjects)
	r := start(t, server).ready()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.cluster.LearnID(ctx) }()
	expired, expire := context.WithCancel(t.Context())
	expire()
	eventually.True(t, "the ID to be known without a request", func() bool {
		_, err := r.ClusterID(expired)
		return err == nil
	})

	server.Stop()
	id, err := r.ClusterID(t.Context())

	require.NoError(t, err)
	assert.Equal(t, "cluster-1", id)
	assert.Equal(t, 1, server.Count("list", "namespaces"))
	cancel()
	assert.NoError(t, <-ended)
}

func TestOnlyARefusalOfTheClusterIDIsFinal(t *testing.T) {
	for name, c := range map[string]struct {
		fault kubetest.Fault
		final bool
	}{
		"forbidden":      {kubetest.Fault{Status: http.StatusForbidden}, true},
		"unavailable":    {kubetest.Fault{Status: http.StatusServiceUnavailable}, false},
		"a proxy's page": {kubetest.Fault{Body: "<html>"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			server := kubetest.New(t)
			server.Apply(clusterObjects)
			r := start(t, server).ready()
			c.fault.Resource = "namespaces"
			c.fault.Times = 1
			server.Inject(c.fault)

			_, err := r.ClusterID(t.Context())

			require.Error(t, err)
			assert.Equal(t, c.final, errors.Is(err, facts.ErrNoClusterID), "%v", err)
			id, err := r.ClusterID(t.Context())
			require.NoError(t, err, "after the fault")
			assert.Equal(t, "cluster-1", id)
		})
	}
}
