// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// The sender is a pod that the agent attaches too. Its manifest is the one that explain traffic reads, unless
// the case has a VM for it.
func TestExplanationFromFilesAgreesWithPackets(t *testing.T) {
	const (
		static  = `,"capabilities":{"ips":true},"ipam":{"type":"static"}`
		fixed   = `,"ipam":{"type":"static","addresses":[{"address":"10.9.0.20/24"}]}`
		byLabel = "{podSelector: {matchLabels: {app: web}}}"
		byName  = "{podSelector: {matchLabels: {vm.kubevirt.io/name: web}}}"
		vm      = "{apiVersion: kubevirt.io/v1, kind: VirtualMachine, metadata: {name: web}, " +
			"spec: {template: {spec: {networks: [{name: a, multus: {networkName: from}}]}}}}"
		requests = `[{"name":"from","ips":["10.9.0.20/24"]}]`
	)
	for _, c := range []struct {
		name, ipam, networks, peer, vm string
		allowed                        bool
	}{
		{
			name:     "a requested address in a block",
			ipam:     static,
			networks: requests,
			peer:     "{ipBlock: {cidr: 10.9.0.16/28}}",
			allowed:  true,
		},
		{
			name:     "a requested address in an exception",
			ipam:     static,
			networks: requests,
			peer:     "{ipBlock: {cidr: 0.0.0.0/0, except: [10.9.0.20/32]}}",
		},
		{name: "a requested address and a selector", ipam: static, networks: requests, peer: byLabel, allowed: true},
		{
			name:     "the NAD's address in a block",
			ipam:     fixed,
			networks: "from",
			peer:     "{ipBlock: {cidr: 10.9.0.16/28}}",
			allowed:  true,
		},
		{name: "no IPAM and a selector", networks: "from", peer: byLabel},
		{name: "KubeVirt's label", ipam: fixed, networks: "from", peer: byName, vm: vm, allowed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newPolicyRig(t)
			sender := fmt.Sprintf(`{apiVersion: v1, kind: Pod, spec: {nodeName: n1}, metadata: {name: sender, uid: uid-sender,
  labels: {app: web, vm.kubevirt.io/name: web}, annotations: {%s: %q}}}`, networksKey, c.networks)
			others := r.pod("p", "lan") + "\n---\n" + r.nad("from", json.RawMessage(`{"cniVersion":"1.0.0","type":"macvlan","master":"lan0"`+c.ipam+`}`)) +
				"\n---\n{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy, " +
				"metadata: {name: p, annotations: {k8s.v1.cni.cncf.io/policy-for: 'lan, from'}}, " +
				"spec: {ingress: [{from: [" + c.peer + "]}, {ports: [{protocol: UDP, port: 7}]}]}}"
			r.server.Apply(others + "\n---\n" + sender)
			r.attach()
			receiver := r.netns
			r.netns = kerneltest.Netns(t).Path()
			r.add("sender", c.networks)
			r.inPod("ip address replace 10.9.0.20/24 dev net1") // as a guest without IPAM does
			r.senders = r.netns
			r.netns = receiver
			r.await("the packets' verdict", func() bool { return r.reaches("10.9.0.20") == c.allowed })

			file := filepath.Join(r.dir, "all.yaml")
			name := "sender"
			if c.vm != "" {
				sender = c.vm
				name = "virtualmachine.web"
			}
			r.write(file, sender+"\n---\n"+others)
			_, out := r.weftExit("explain", "traffic", name, "p", "--port", "80/udp", "-f", file, "-o", "jsonpath={.allowed} {.unseen}")
			if want := fmt.Sprint(c.allowed, " []"); strings.TrimSpace(out) != want {
				t.Errorf("explain traffic printed %s, want %s", out, want)
			}
		})
	}
}
