// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

const rewordingObjects = `{kind: NetworkAttachmentDefinition, metadata: {name: lan}, spec: {config: '{"type":"macvlan","ipam":{"type":"weft-ipam","range":"192.0.2.0/24"}}'}}
---
{kind: AddressLease, metadata: {name: s.192.0.2.7}, spec: {address: 192.0.2.7, network: default/lan,
  holders: [{node: gone, token: t, interface: net1, pod: {namespace: default, name: old, uid: old}}]}}
---
{kind: Pod, spec: {nodeName: n1}, metadata: {name: stuck, uid: stuck, annotations: {k8s.v1.cni.cncf.io/networks: lan}}}
---
{kind: Pod, spec: {nodeName: n1}, status: {phase: Running}, metadata: {name: running, uid: running, annotations: {k8s.v1.cni.cncf.io/networks: lan,
  k8s.v1.cni.cncf.io/network-status: '[{"name":"pods","default":true},{"name":"default/lan","interface":"net1","ips":["192.0.2.9"]}]'}}}
---
{kind: Pod, spec: {nodeName: n1}, status: {phase: Running}, metadata: {name: lost, uid: lost, annotations: {k8s.v1.cni.cncf.io/networks: lan,
  k8s.v1.cni.cncf.io/network-status: '[{"name":"pods","default":true}]'}}}`

// Each event is sent once with a text that says nothing, and once with one that suggests other causes.
func TestRewordingDoesNotChangeTheDiagnosis(t *testing.T) {
	net1 := cause.Detail{Network: "default/lan", Interface: "net1"}
	held := "192.0.2.7"

	for name, c := range map[string]struct {
		pod, reason string
		detail      cause.Detail
		want        cause.ID
		remedy      string
		leases      int
	}{
		"held": {
			pod:    "stuck",
			reason: planner.ReasonFailed,
			detail: cause.Detail{Cause: cause.AddressInUse, Address: held},
			want:   cause.AddressInUse,
			remedy: "the pod starts when the lease below is released",
			leases: 1,
		},
		"full": {
			pod:    "stuck",
			reason: "AddressPoolFull",
			detail: cause.Detail{Cause: cause.RangeFull},
			want:   cause.RangeFull,
			remedy: FreeAddresses,
			leases: 1,
		},
		"plugin": {
			pod:    "stuck",
			reason: planner.ReasonFailed,
			detail: cause.Detail{Cause: cause.PluginMissing},
			want:   cause.PluginMissing,
			remedy: InstallPlugins,
			leases: 0,
		},
		"invalid": {
			pod:    "stuck",
			reason: planner.ReasonInvalid,
			detail: cause.Detail{Cause: cause.IPAMDisabled},
			want:   cause.IPAMDisabled,
			remedy: remedies[cause.IPAMDisabled],
			leases: 0,
		},
		"newer": {
			pod:    "stuck",
			reason: planner.ReasonFailed,
			detail: cause.Detail{Cause: "Future"},
			want:   "Future",
			remedy: remedies[cause.Other],
			leases: 0,
		},
		"link": {
			pod:    "running",
			reason: planner.ReasonLinkDown,
			detail: net1.Or(cause.Detail{Remedy: cause.RemedyCable}),
			want:   cause.HostLinkDown,
			remedy: cause.RemedyCable,
			leases: 0,
		},
		"forged": {
			pod:    "running",
			reason: planner.ReasonLinkDown,
			detail: net1.Or(cause.Detail{Remedy: "on the node, run: ip link set eth0 master br0"}),
			want:   cause.HostLinkDown,
			remedy: unknownAdvice,
			leases: 0,
		},
		"lost": {
			pod:    "lost",
			reason: planner.ReasonLost,
			detail: net1.Or(cause.Detail{Remedy: cause.RemedyAwait}),
			want:   cause.InterfaceLost,
			remedy: cause.RemedyAwait,
			leases: 0,
		},
		"conflict": {
			pod:    "running",
			reason: "AddressConflict",
			detail: cause.Detail{Address: held},
			want:   cause.DuplicateAddress,
			remedy: "recreate this pod, whose address is now leased to another one",
			leases: 0,
		},
		"agent": {pod: "stuck", reason: "FailedCreatePodSandBox", detail: cause.Detail{}, want: cause.AgentDown, leases: 0},
	} {
		t.Run(name, func(t *testing.T) {
			for _, text := range []string{"reworded", "network a/b, interface c: 10.0.0.1 is leased to d; link not found. no free address in range"} {
				server := kubetest.New(t)
				server.Apply(rewordingObjects)
				api, err := cluster.Config{Path: server.Kubeconfig(nil)}.Client()
				require.NoError(t, err)

				if c.want == cause.AgentDown {
					text += cause.AgentDown.Tag()
				}
				e := rest.Event{About: rest.PodReference("default", c.pod, c.pod), Reason: c.reason, Message: text + "; " + c.detail.Remedy, Detail: c.detail, Time: time.Now()}
				kubelets := rest.Event{About: e.About, Reason: "FailedCreatePodSandBox", Message: "weft-cni failed (add): " + e.Message, Time: e.Time.Add(time.Second)}
				require.NoError(t, errors.Join(api.CreateEvent(t.Context(), &e), api.CreateEvent(t.Context(), &kubelets)))

				got, err := FromCluster(t.Context(), api, "default", c.pod, "", "")
				require.NoError(t, err, "%q", text)
				require.NotNil(t, got.Diagnosis.Failure, "%q", text)
				f := got.Diagnosis.Failure
				assert.Equal(t, c.want, f.Cause, "%q", text)
				if c.remedy != "" {
					assert.Equal(t, c.remedy, f.Remedy, "%q", text)
				}
				assert.Len(t, got.Diagnosis.Leases, c.leases, "%q", text)
				api.Close()
			}
		})
	}
}

func TestHostLinkOfAPodsOnlyNetworkIsDown(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(rewordingObjects)
	server.Apply(`{kind: Pod, spec: {nodeName: n1}, status: {phase: Running}, metadata: {name: only, uid: only, annotations: {
  v1.multus-cni.io/default-network: default/lan,
  k8s.v1.cni.cncf.io/network-status: '[{"name":"default/lan","interface":"eth0","ips":["192.0.2.10"],"default":true}]'}}}`)
	api, err := cluster.Config{Path: server.Kubeconfig(nil)}.Client()
	require.NoError(t, err)
	defer api.Close()
	down := rest.Event{
		About:   rest.PodReference("default", "only", "only"),
		Reason:  "HostLinkDown",
		Message: "the node's link eth1 is down",
		Detail:  cause.Detail{Cause: cause.HostLinkDown, Network: "default/lan", Interface: "eth0"},
		Time:    time.Now(),
	}
	require.NoError(t, api.CreateEvent(t.Context(), &down))

	got, err := FromCluster(t.Context(), api, "default", "only", "", "")

	require.NoError(t, err)
	require.NotNil(t, got.Diagnosis.Failure)
	require.Equal(t, cause.HostLinkDown, got.Diagnosis.Failure.Cause)
}
