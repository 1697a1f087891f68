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
	const vf = "example.com/vf"
	link := netstatus.Entry{MAC: "02:00:00:00:00:01", MTU: 1500}
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{vf: {}}}}}}}
	for name, c := range map[string]struct {
		keys, resource string
		entry          netstatus.Entry
		want           bool
	}{
		"macvlan":           {`"type":"macvlan"`, "", link, true},
		"an allocated NIC":  {`"type":"host-device"`, vf, link, true},
		"a VF on vfio-pci":  {`"type":"sriov"`, vf, link, false},
		"a NIC on vfio-pci": {`"type":"host-device"`, vf, netstatus.Entry{}, false},
		"a claimed NIC":     {`"type":"host-device"`, "example.com/claimed", link, false},
		"a bond":            {`"type":"bond","linksInContainer":true`, "", link, false},
		"a VLAN on net1":    {`"type":"vlan","linkInContainer":true`, "", link, false},
		"a whole NIC":       {`"type":"host-device"`, "", link, false},
		"a fixed address":   {`"type":"macvlan","ipam":{"type":"static","addresses":[{"address":"192.0.2.9/24"}]}`, "", link, false},
	} {
		n := get.ParseNetwork(rest.Object{Raw: fmt.Appendf(nil, `{"spec":{"config":%q}}`, "{"+c.keys+"}")})
		n.Resource = c.resource
		var d Diagnosis
		d.suggest("shop/lan", canProbe(n, pod, c.entry))
		if slices.Contains(d.Next, "weft check network shop/lan") != c.want {
			t.Errorf("%s: the next steps are %q, want check network: %t", name, d.Next, c.want)
		}
	}
}
