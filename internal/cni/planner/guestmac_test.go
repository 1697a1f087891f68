// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/facts"
)

// The reference's example. Guests, routers and licences remember the address, so no release may change it.
const (
	exampleCluster = "0d9f3c52-7a41-4b6e-9c18-5e2f8a7b6d30"
	dataLink       = "pod3a6eb0790f3"
	exampleMAC     = "42:d9:f9:64:32:5d"
)

// launch is the start of a launcher pod. Its zero value is the example's VM on a bridge.
type launch struct {
	cluster, namespace, vm, link string

	pod        string
	labels     map[string]string // replace KubeVirt's
	plugins    string
	options    string // further members of the request
	attached   []plan.Attached
	clusterErr error
}

// inCluster is a source that knows its cluster.
type inCluster struct {
	source
	id  string
	err error
}

func (s inCluster) ClusterID(context.Context) (string, error) { return s.id, s.err }

func (l launch) answer(t *testing.T) protocol.Response {
	t.Helper()
	pod := &plan.Pod{Namespace: cmp.Or(l.namespace, "default"), Name: cmp.Or(l.pod, "launcher")}
	pod.Annotations = map[string]string{
		plan.NetworksAnnotation: fmt.Sprintf(`[{"name":"lan","interface":%q%s}]`, cmp.Or(l.link, dataLink), l.options),
	}
	if l.labels == nil {
		l.labels = map[string]string{"kubevirt.io": "virt-launcher", "vmi.kubevirt.io/id": cmp.Or(l.vm, "fedora")}
	}
	pod.SetLabels(l.labels)
	config := `{"cniVersion":"1.0.0","name":"lan","plugins":[` + cmp.Or(l.plugins, `{"type":"bridge"}`) + `]}`
	src := inCluster{
		pods: map[string]*plan.Pod{pod.Namespace + "/" + pod.Name: pod},
		nads: map[plan.NADRef]plan.NAD{{Namespace: pod.Namespace, Name: "lan"}: plan.NewNAD(config, nil)},
		id:   cmp.Or(l.cluster, exampleCluster),
		err:  l.clusterErr,
	}

	req := planRequest("K8S_POD_NAMESPACE=" + pod.Namespace + ";K8S_POD_NAME=" + pod.Name)
	req.Attached = l.attached
	return Answer(t.Context(), req, func(*netconf.Conf) (Source, error) { return src, nil })
}

// mac returns the address that the plugins of the secondary network get in CNI_ARGS.
func (l launch) mac(t *testing.T) string {
	t.Helper()
	res := l.answer(t)
	require.Nil(t, res.Error)
	require.Len(t, res.Plan.Attachments, 2)
	assert.NotContains(t, res.Plan.Attachments[0].CNIArgs(), "MAC=", "the primary network")
	return plan.Sandbox{Args: res.Plan.Attachments[1].CNIArgs()}.ArgPairs()["MAC"]
}

func TestGuestMACNeverChanges(t *testing.T) {
	for name, l := range map[string]launch{
		"the example":      {},
		"the next pod":     {pod: "launcher-2"},
		"another bridge":   {plugins: `{"type":"cnv-bridge","bridge":"br2","macspoofchk":true}`},
		"a chained plugin": {plugins: `{"type":"bridge"},{"type":"tuning","mtu":1400}`},
		"macvtap":          {plugins: `{"type":"macvtap"}`},
		"ovs":              {plugins: `{"type":"ovs"}`},
		"a hot-plug":       {attached: []plan.Attached{{Network: "defnet", IfName: "eth0"}}},
		"a guest's hostname": {
			labels: map[string]string{"kubevirt.io": "virt-launcher", "vmi.kubevirt.io/id": "fedora", "vm.kubevirt.io/name": "www"},
		},
	} {
		assert.Equal(t, exampleMAC, l.mac(t), name)
	}
}

func TestOtherNICsGetOtherLocalUnicastMACs(t *testing.T) {
	seen := map[string]string{exampleMAC: "the example"}
	for name, l := range map[string]launch{
		"a clone":           {vm: "fedora-2"},
		"another namespace": {namespace: "staging"},
		"another cluster":   {cluster: "another"},
		"another NIC":       {link: "pod0123456789a"},
	} {
		text := l.mac(t)

		mac, err := net.ParseMAC(text)
		require.NoError(t, err, name)
		assert.Equal(t, byte(0x02), mac[0]&0x83, "%s: the fixed bits of %s", name, text)
		assert.Empty(t, seen[text], "%s has the same address", name)
		seen[text] = name
	}
}

func TestNoMACIsDerived(t *testing.T) {
	const set = `"mac":"02:00:00:00:00:01"`
	running := []plan.Attached{{Network: "defnet", IfName: "eth0"}, {Network: "default/lan", IfName: dataLink, Asked: dataLink, Selected: true}}
	for name, l := range map[string]launch{
		"the VM has a macAddress":    {options: "," + set},
		"cni-args have one":          {options: `,"cni-args":{` + set + `}`},
		"the NAD has one":            {plugins: `{"type":"bridge",` + set + `}`},
		"the NAD's args have one":    {plugins: `{"type":"bridge","args":{"cni":{` + set + `}}},{"type":"tuning"}`},
		"tuning has one":             {plugins: `{"type":"bridge"},{"type":"tuning",` + set + `}`},
		"a VF":                       {plugins: `{"type":"sriov"}`},
		"ovs with a VF":              {plugins: `{"type":"ovs"}`, options: `,"deviceID":"0000:03:02.0"`},
		"ovs with ipam":              {plugins: `{"type":"ovs","ipam":{"type":"static"}}`},
		"another plugin":             {plugins: `{"type":"ovn-k8s-cni-overlay"}`},
		"the launcher's own link":    {link: "net1"},
		"a link with a like name":    {link: "podnetwork0001"},
		"no launcher":                {labels: map[string]string{"vmi.kubevirt.io/id": "fedora"}},
		"KubeVirt before 1.7":        {labels: map[string]string{"kubevirt.io": "virt-launcher"}},
		"the running pod has a link": {attached: running},
	} {
		l.clusterErr = errors.New("an outage that must not concern this pod")

		res := l.answer(t)

		require.Nil(t, res.Error, name)
		assert.Empty(t, res.Plan.Attachments[1].GuestMAC, name)
	}
}

func TestDerivedMACIsNoRequest(t *testing.T) {
	res := launch{}.answer(t)

	require.Nil(t, res.Error)
	assert.Empty(t, res.Plan.Attachments[1].Options().MAC, "hot-plug would report a changed mac")
}

func TestVMWaitsWhileTheClusterIsUnknown(t *testing.T) {
	res := launch{clusterErr: errors.New("connection refused")}.answer(t)

	require.NotNil(t, res.Error)
	assert.Equal(t, uint(cnierr.TryLater), res.Error.Code)
	assert.Contains(t, res.Error.Msg, "cannot derive the VM's MAC addresses: connection refused")
}

func TestVMStartsWithAWarningIfTheClusterIsSecret(t *testing.T) {
	res := launch{clusterErr: facts.ErrNoClusterID}.answer(t)

	require.Nil(t, res.Error)
	assert.Empty(t, res.Plan.Attachments[1].GuestMAC)
	require.Len(t, res.Plan.Warnings, 1)
	assert.Contains(t, res.Plan.Warnings[0].Text, "will change at every start")
}

// BenchmarkGuestMAC times what a VM's ADD spends on each NIC without macAddress.
func BenchmarkGuestMAC(b *testing.B) {
	for b.Loop() {
		mac, err := guestMAC(exampleCluster, "default", "fedora", dataLink)
		require.NoError(b, err)
		require.Equal(b, exampleMAC, mac)
	}
}
