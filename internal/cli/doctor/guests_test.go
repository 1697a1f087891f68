// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
	"github.com/weftnet/weft/internal/rule"
)

func TestRunningVMs(t *testing.T) {
	const (
		nad = `{kind: NetworkAttachmentDefinition, metadata: {name: lan, namespace: shop},
  spec: {config: '{"cniVersion":"1.0.0","type":"bridge","bridge":"br1","ipam":{%s}}'}}`
		vmi = `{kind: VirtualMachineInstance, apiVersion: kubevirt.io/v1,
  metadata: {name: db, namespace: shop, uid: u, ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachine, name: db, controller: true}]},
  spec: {domain: {devices: {interfaces: [{name: data, bridge: {}}]}}, networks: [%s{name: data, multus: {networkName: lan}}]}}`
		launcher = `{kind: Pod, metadata: {name: virt-launcher-db, namespace: shop, labels: {kubevirt.io: virt-launcher},
  annotations: {k8s.v1.cni.cncf.io/networks: lan}}}`
		routed     = `"type":"weft-ipam","range":"192.0.2.10-192.0.2.99/24","gateway":"192.0.2.1","routes":[{"dst":"0.0.0.0/0"}]`
		podNetwork = "{name: default, pod: {}}, "
	)

	for name, c := range map[string]struct {
		ipam, networks string
		want           []rule.ID
	}{
		"the dhcp plugin":        {`"type":"dhcp"`, podNetwork, []rule.ID{rule.UnusableVMBinding}},
		"the guest's own DHCP":   {"", podNetwork, nil},
		"the only default route": {routed, "", nil},
		"a second default route": {routed, podNetwork, []rule.ID{rule.SecondDefaultRoute}},
	} {
		report, err := Cluster(t.Context(), doctortest.ServeObjects(t, doctortest.ReadyNode, launcher, fmt.Sprintf(nad, c.ipam), fmt.Sprintf(vmi, c.networks)))
		if err != nil {
			t.Fatal(err)
		}

		var got []rule.ID
		for _, check := range report.Checks {
			if check.Rule != "" && check.Result == ResultWarn && check.Check == checks.Pods {
				got = append(got, check.Rule)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %+v, want the warnings %q", name, report.Checks, c.want)
		}
	}
}
