// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/kube/rest"
)

// The messages are those of bond-cni, sriov-cni and macvlan.
func TestOnlyPluginsWithAMasterGetAdviceAboutIt(t *testing.T) {
	for message, want := range map[string]string{
		"failed to confirm that link (net1) exists, error: Link not found":      "list the bond after its ports",
		"failed to lookup link interface \"eth1\": Link not found":              "linksInContainer",
		"SRIOV-CNI failed to load netconf: LoadConf(): VF pci addr is required": "resourceName",
		"failed to lookup master \"eth1\": Link not found":                      `"master"`,
	} {
		if got := match(pluginErrors, message).remedy; !strings.Contains(got, want) || strings.Contains(got, "master") != (want == `"master"`) {
			t.Errorf("%s: the remedy is %q, want only %q", message, got, want)
		}
	}
}

func TestCheckNetworkIsSuggestedWhereProbesCanStart(t *testing.T) {
	const vf, mac = "example.com/vf", "02:00:00:00:00:01"
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{vf: {}}}}}}}
	for name, c := range map[string]struct {
		keys, resource, mac string
		want                bool
	}{
		"macvlan":           {`"type":"macvlan"`, "", mac, true},
		"a VF":              {`"type":"sriov"`, vf, mac, true},
		"a VF on vfio-pci":  {`"type":"sriov"`, vf, "", false},
		"a VF from a claim": {`"type":"sriov"`, "example.com/claimed", mac, false},
		"a bond":            {`"type":"bond","linksInContainer":true`, "", mac, false},
		"a VLAN on net1":    {`"type":"vlan","linkInContainer":true`, "", mac, false},
		"a whole NIC":       {`"type":"host-device"`, "", mac, false},
		"a fixed address":   {`"type":"macvlan","ipam":{"type":"static","addresses":[{"address":"192.0.2.9/24"}]}`, "", mac, false},
	} {
		n := get.ParseNetwork(rest.Object{Raw: fmt.Appendf(nil, `{"spec":{"config":%q}}`, "{"+c.keys+"}")})
		n.Resource = c.resource
		var d Diagnosis
		d.suggest("shop/lan", canProbe(n, pod, netstatus.Entry{MAC: c.mac}))
		if slices.Contains(d.Next, "weft check network shop/lan") != c.want {
			t.Errorf("%s: the next steps are %q, want check network: %t", name, d.Next, c.want)
		}
	}
}
