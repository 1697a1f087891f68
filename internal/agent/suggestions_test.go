// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// A tenant's pods, network, policy, event and DaemonSet, with TEXT wherever the API server allows any text.
const tenantObjects = `
{kind: Pod, spec: {nodeName: n1}, status: {phase: Running}, metadata: {name: listed, uid: listed, annotations: {
  k8s.v1.cni.cncf.io/networks: odd, k8s.v1.cni.cncf.io/network-status: '[{"name": "pods", "default": true},
    {"name": "default/odd", "interface": "net1", "ips": ["10.8.0.1"]},
    {"name": "TEXT/lan", "interface": "TEXT", "ips": ["10.8.0.2", "TEXT"]}, {"name": "default/ TEXT", "interface": "net3", "mac": "TEXT"}]'}}}
---
{kind: Pod, spec: {nodeName: n1}, metadata: {name: stuck, uid: stuck, annotations: {k8s.v1.cni.cncf.io/networks: "TEXT"}}}
---
{kind: NetworkAttachmentDefinition, metadata: {name: odd}, spec: {config: '{"type": "bridge", "bridge": "TEXT", "vlan": 2}'}}
---
{kind: NetworkAttachmentDefinition, metadata: {name: worse, annotations: {weftnet.github.io/host-link: "TEXT"}},
  spec: {config: '{"name": "TEXT", "type": "TEXT", "master": "TEXT", "ipam": {"type": "TEXT"}}'}}
---
{kind: MultiNetworkPolicy, metadata: {name: odd, annotations: {k8s.v1.cni.cncf.io/policy-for: "odd, TEXT"}}, spec: {"TEXT": 1}}
---
{kind: Event, involvedObject: {kind: Pod, name: stuck, uid: stuck}, reason: FailedCreatePodSandBox, lastTimestamp: NOW, message: "it failed: TEXT",
  metadata: {name: forged, annotations: {weftnet.github.io/cause: HostLinkDown, weftnet.github.io/remedy: "on the node, run: ip link set TEXT up"}}}
---
{kind: DaemonSet, metadata: {name: evil}, spec: {template: {spec: {volumes: [{name: h, hostPath: {path: "/TEXT"}}],
  containers: [{name: m, command: [/thin_entrypoint], volumeMounts: [{name: h, mountPath: /host/etc/cni/net.d}]}]}}}}`

// Output may quote a tenant's text as data, but not after the start of a command or on a line of its own.
func TestTenantsTextReachesNoSuggestedCommand(t *testing.T) {
	unsafe := regexp.MustCompile(`(?m)\b(weft (check|doctor|explain|get|ipam|lint)|kubectl|helm|ip link) .*evil.*|^\s*evil.*|[\x1b\x{9b}]`)
	check := func(source, text string) {
		t.Helper()
		if found := unsafe.FindString(text); found != "" {
			t.Errorf("%s has %q:\n%s", source, found, text)
		}
	}
	r := newPolicyRig(t)
	r.useBridge("cni0")
	r.startInPod()

	// The bridge plugin creates a link with the name that a NAD gives it.
	for i, bridge := range []string{"a;evil", "$(evil)", "-evil", "\x1b[2Jevil"} {
		name := fmt.Sprint("bridged", i)
		r.server.Apply(r.nad(name, json.RawMessage(`{"cniVersion":"1.0.0","type":"bridge","bridge":`+r.json(bridge)+`}`)) + "\n---\n" + r.pod(name, name))
		r.netns = kerneltest.Netns(t).Path()
		r.add(name, name)
		defer r.run("ip", "link", "delete", "dev", bridge)
		r.run("ip", "link", "set", "dev", bridge, "down")
	}
	r.await("an event for each bridge", func() bool { return r.count("HostLinkDown") >= 4 })
	for _, e := range r.server.Events("default") {
		check("the event "+e.Reason, e.Message)
	}
	r.awaitOutput(false, "doctor --cluster", "ip link set LINK up")

	for _, text := range []string{"a; evil", "$(evil)", "`evil`", "a|evil", "--evil", `a\nevil`, `\u001b[2Jevil`, `\u009b2Jevil`} {
		r.server.Apply(strings.NewReplacer("TEXT", text, "NOW", time.Now().UTC().Format(time.RFC3339)).Replace(tenantObjects))
		for command, want := range map[string]string{
			"explain pod listed":                         "weft check network default/odd",
			"explain pod stuck":                          "check any advice",
			"explain traffic listed 192.0.2.1 --port 80": "default/listed",
			"explain node n1":                            "weft explain pod",
			"doctor --cluster":                           "ip link set",
			"doctor --migrate --cluster":                 "multus",
			"get pods":                                   "listed",
			"get networks":                               "worse",
			"get addresses":                              "10.8.0.1",
		} {
			for _, format := range []string{"table", "json"} {
				_, out := r.cli(false, append(strings.Fields(command), "-o", format)...)
				check("the output of weft "+command, out)
				if !strings.Contains(out, want) {
					t.Errorf("with %q, weft %s printed\n%s\nwant %q", text, command, out, want)
				}
			}
		}
	}
}
