// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import "testing"

const dhcpKey = "DaemonSet kube-system/weft-dhcp"

func TestDHCPDaemonIsOptIn(t *testing.T) {
	if rendered(t, defaultCluster, nil)[dhcpKey] != nil {
		t.Error("the dhcp daemon is on by default")
	}
	got := rendered(t, defaultCluster, set{"dhcpDaemon.enabled": true})
	if d := diff(kustomized(t, "dhcp"), objects{dhcpKey: got[dhcpKey]}); d != "" {
		t.Errorf("objects (-deploy/dhcp +chart):\n%s", d)
	}
}

func TestDHCPDaemonRunsWhereTheAgentDoes(t *testing.T) {
	all := rendered(t, defaultCluster, set{
		"dhcpDaemon.enabled": true, "image.tag": "v9", "directories.netns": "/run/other", "agent.seLinuxType": "",
		"agent.nodeSelector": object{"zone": "a"}, "agent.tolerations": []any{object{"key": "k", "operator": "Exists"}},
	})
	agent := at(t, all[agentKey], "spec", "template", "spec")
	pod := at(t, all[dhcpKey], "spec", "template", "spec")
	for _, field := range []string{"nodeSelector", "tolerations", "securityContext"} {
		if d := diff(objects{"": {field: at(t, agent, field)}}, objects{"": {field: at(t, pod, field)}}); d != "" {
			t.Errorf("(-agent +dhcp):\n%s", d)
		}
	}
	if got := at(t, pod, "containers", "dhcp", "image"); got != "localhost/weft/weft:v9" {
		t.Errorf("image %v, want the tag v9", got)
	}
	if got := at(t, pod, "volumes", "runtime-netns", "hostPath", "path"); got != "/run/other" {
		t.Errorf("namespaces come from %v, want /run/other", got)
	}
}
