// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	drapb "k8s.io/kubelet/pkg/apis/dra/v1"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/cached"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/statedir"
)

func TestDriverRemovesTheRecordsOfPFs(t *testing.T) {
	n := startDriverNode(t)

	assert.NoDirExists(t, filepath.Join(n.stateDir, statedir.PFs))
}

// sriov-cni leaves the NAD's settings on a VF if the pod's start fails. Without such a plugin, they are the administrator's.
func TestReleaseRemovesOnlyTheSettingsThatAPluginMayHaveLeft(t *testing.T) {
	const (
		forDevices = `{kind: NetworkAttachmentDefinition, metadata: {name: vf, annotations: {k8s.v1.cni.cncf.io/resourceName: networkdriver.cilium.io/fast}}}`
		plain      = `{kind: NetworkAttachmentDefinition, metadata: {name: vf}}`
	)
	request := func(t *testing.T, n driverNode, nad string) {
		t.Helper()
		n.server.Apply(nad)
		n.server.Annotate("default", "web", plan.NetworksAnnotation, "vf")
		eventually.True(t, "the agent to see the request", func() bool {
			pod, _ := n.agent.cluster.PodByUID("u1")
			_, known := n.agent.cluster.NAD("default", "vf")
			return known && cached.PlanPod(pod).Annotations[plan.NetworksAnnotation] == "vf"
		})
	}
	for name, c := range map[string]struct {
		use  func(*testing.T, driverNode)
		kept bool
	}{
		"no NAD": {func(*testing.T, driverNode) {}, true},
		"a NAD without a VF": {func(t *testing.T, n driverNode) {
			t.Helper()
			request(t, n, plain)
		}, true},
		"a NAD with a VF": {func(t *testing.T, n driverNode) {
			t.Helper()
			request(t, n, forDevices)
		}, false},
		"the pod's owner has removed the request": {func(t *testing.T, n driverNode) {
			t.Helper()
			source := n.agent.driver.Source(t.Context(), n.agent.source)
			_, _ = source.Devices(t.Context(), &plan.Pod{Namespace: "default", Name: "web", UID: "u1"}) // the ADD may fail
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := startDriverNode(t)
			<-n.agent.cluster.Synced()
			prepareClaim(t, n.kubelet)
			c.use(t, n)
			require.NoError(t, n.host.SetVF(pf, 0, kernel.VFChange{Trust: new(true)}))
			require.NoError(t, n.host.SetVF(pf, 0, kernel.VFChange{MinTxRate: new(0), MaxTxRate: new(1000)}))

			_, err := n.kubelet.Unprepare(t.Context(), driverName, &drapb.Claim{Namespace: "default", Name: "net", Uid: "c1"})

			require.NoError(t, err)
			vf, err := n.host.VF(pf, 0)
			require.NoError(t, err)
			assert.Equal(t, c.kept, *vf.Trust, "trust")
			assert.Equal(t, c.kept, vf.MaxTxRate == 1000, "rate")
		})
	}
}
