// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cached_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/cached"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestNodeIPsOfAPodWithoutAStatus(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(`
{kind: Pod, metadata: {name: a-finished}, spec: {nodeName: n1}, status: {phase: Succeeded, hostIPs: [{ip: 192.0.2.8}]}}
---
{kind: Pod, metadata: {name: b-new}, spec: {nodeName: n1}}
---
{kind: Pod, metadata: {name: c-running}, spec: {nodeName: n1}, status: {hostIPs: [{ip: 192.0.2.9}]}}
---
{kind: Pod, metadata: {name: agent, namespace: kube-system}, spec: {nodeName: n1, hostNetwork: true},
  status: {hostIPs: [{ip: 192.0.2.10}, {ip: "2001:db8::10"}]}}
`)
	cluster := start(t, server).ready().cluster

	for name, c := range map[string]struct {
		agent informers.Ref
		want  []netip.Addr
	}{
		"from the agent's pod": {
			agent: informers.Ref{Namespace: "kube-system", Name: "agent"},
			want:  []netip.Addr{netip.MustParseAddr("192.0.2.10"), netip.MustParseAddr("2001:db8::10")},
		},
		"from a running pod": {want: []netip.Addr{netip.MustParseAddr("192.0.2.9")}},
	} {
		source := cached.New(cluster, cached.Options{Agent: c.agent})

		assert.Equal(t, c.want, source.NodeIPs(&plan.Pod{Namespace: "default", Name: "b-new"}), name)
	}
}
