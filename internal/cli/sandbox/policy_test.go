// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The links of "guarded" answer no ARP, so its packets arrive on the links of "open".
const sharedSegment = `
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: guarded}, spec: {config: '{"cniVersion": "1.0.0", "plugins": [
  {"type": "bridge", "bridge": "br0", "ipam": {"type": "host-local", "subnet": "10.9.0.0/24"}},
  {"type": "tuning", "sysctl": {"net.ipv4.conf.IFNAME.arp_ignore": "8", "net.ipv4.conf.all.rp_filter": "0"}}]}'}}
---
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: open}, spec: {config: '{"cniVersion": "1.0.0", "plugins": [
  {"type": "bridge", "bridge": "br0", "ipam": {"type": "host-local", "subnet": "10.9.1.0/24"}},
  {"type": "tuning", "sysctl": {"net.ipv4.conf.IFNAME.rp_filter": "0"}}]}'}}
`

func TestNetworkOnTheSameSegmentIsNoWayAroundAPolicy(t *testing.T) {
	const deny = `{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy,
  metadata: {name: deny, annotations: {k8s.v1.cni.cncf.io/policy-for: guarded}}, spec: {podSelector: {}, policyTypes: [Ingress]}}
`
	for name, c := range map[string]struct{ policy, deniedBy string }{
		"without a policy": {},
		"with one":         {deny, "default/deny"},
	} {
		t.Run(name, func(t *testing.T) {
			needNamespaces(t, false)
			pods := podYAML("a", "guarded,open") + podYAML("b", "guarded,open")
			dir := manifestDir(t, map[string]string{"networks.yaml": sharedSegment, "pods.yaml": pods, "policy.yaml": c.policy})

			r := report(t, false, 0, "-f", dir)

			deniedBy := map[string]string{"default/guarded": c.deniedBy}
			require.Len(t, r.Probes, 4)
			for _, p := range r.Probes {
				assert.Equal(t, deniedBy[p.Network], p.DeniedBy, p.Network)
				assert.Empty(t, p.Error, p.Network)
			}
		})
	}
}
