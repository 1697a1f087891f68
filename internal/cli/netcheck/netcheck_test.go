// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

func newCluster(t *testing.T, ipam string) (*kubetest.Server, *rest.Client, Options) {
	t.Helper()
	kerneltest.LoopbackUp(t)
	server := kubetest.New(t)
	server.Apply(`{kind: NetworkAttachmentDefinition, metadata: {name: lan}, spec: {config: '{"type":"macvlan","ipam":` + ipam + `}'}}
---
{kind: Node, metadata: {name: n1}}
---
{kind: Node, metadata: {name: n2}}
---
{kind: Node, metadata: {name: cordoned}, spec: {unschedulable: true}}`)
	api, err := cluster.Config{Path: server.Kubeconfig(nil)}.Client()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if left, err := api.List(context.WithoutCancel(t.Context()), rest.Pods(), ""); len(left) > 0 || err != nil {
			t.Errorf("%d probe pods remain (%v)", len(left), err)
		}
	})
	return server, api, Options{Namespace: "default", Network: "lan", MaxNodes: 20, Image: "weft", Timeout: eventually.Timeout, Progress: io.Discard}
}

// The test sets the pods' status in place of a kubelet. The lab tests run real probes.
func TestReport(t *testing.T) {
	status := func(ip string, mtu int, sizes string) string {
		return fmt.Sprintf(`{"initContainerStatuses":[{"name":"describe","state":{"terminated":{"message":"{\"mtu\":%d,\"ips\":[\"%s\"]}"}}}],
			"containerStatuses":[{"name":"reply","state":{"running":{}}},{"name":"measure","state":{"terminated":{"message":"[%s]"}}}]}`, mtu, ip, sizes)
	}
	const a, b = "192.0.2.1", "192.0.2.2"
	gateway := func(ip string, routed, answers bool) string {
		return strings.Replace(status(ip, 1500, "1500"), `\"mtu`, fmt.Sprintf(`\"gateways\":[{\"ip\":\"192.0.2.254\",\"routed\":%t,\"answers\":%t}],\"mtu`, routed, answers), 1)
	}

	for want, statuses := range map[string][2]string{
		"2 nodes, and its gateway 192.0.2.254 answers":                                         {gateway(a, true, true), gateway(b, true, true)},
		"Problem: the gateway 192.0.2.254 does not answer ARP or neighbour discovery from n2;": {gateway(a, true, true), gateway(b, true, false)},
		"no route of the network uses it\nNetwork default/lan works":                           {gateway(a, false, false), gateway(b, false, false)},
		"Problem: n2: taken by a printer":                                                      {status(a, 1500, "1500"), status("192.0.2.3", 1500, "1500")},
		"works between these 2 nodes. No gateway":                                              {status(a, 1500, "1500"), status(b, 1500, "1500")},
		"Not checked: the nodes that got no probe pod: cordoned":                               {status(a, 1500, "1500"), status(b, 1500, "1500")},
		"Not checked: the assignment of addresses":                                             {status("fe80::1", 1500, "1500"), status("fe80::2", 1500, "1500")},
		"n2 cannot reach n1 (192.0.2.1)":                                                       {status(a, 1500, "1500"), status(b, 1500, "0")},
		"Problem: n2 is at fault: its interface has no carrier":                                {status(a, 1500, "0"), strings.Replace(status(b, 1500, "0"), `\"mtu`, `\"noCarrier\":true,\"mtu`, 1)},
		"can send only 1400 bytes to n2":                                                       {status(a, 1500, "1400"), status(b, 1500, "1500")},
		"1500 on n1 but 1400 on n2":                                                            {status(a, 1500, "1500"), status(b, 1400, "1400")},
		"both got 192.0.2.1":                                                                   {status(a, 1500, ""), status(a, 1500, "")},
		"n2: the probe returned":                                                               {status(a, 1500, "1500"), status(b, 1500, "1,2")},
		"n2: cannot pull":                                                                      {status(a, 1500, ""), `{"containerStatuses":[{"state":{"waiting":{"reason":"ErrImagePull"}}}]}`},
	} {
		t.Run(want, func(t *testing.T) {
			server, api, o := newCluster(t, `{"type":"weft-ipam","range":"192.0.2.0/30"}`)
			server.Inject(kubetest.Fault{Verb: "list", Resource: "pods", Times: 1, Before: func() {
				pods, _ := api.List(t.Context(), rest.Pods(), "")
				for i, pod := range pods {
					for _, ip := range []string{"192.0.2.3", a} { // only two probe pods make a conflict for a
						if i == 1 && strings.Contains(statuses[i], ip) {
							_ = api.CreateEvent(t.Context(), &rest.Event{
								About:   rest.PodReference("default", pod.Meta.Name, pod.Meta.UID),
								Reason:  "QuestionableNetworks",
								Message: "taken by a printer",
								Detail:  cause.Detail{Cause: cause.AddressInUse, Address: ip},
							})
						}
					}
					if _, err := api.PatchPod(t.Context(), "default", pod.Meta.Name, "status", []rest.Op{{Op: "add", Path: "/status", Value: json.RawMessage(statuses[i])}}); err != nil {
						t.Error(err)
					}
				}
			}})

			report, err := Run(t.Context(), api, o)
			if err != nil {
				t.Fatal(err)
			}

			var out strings.Builder
			if err := report.WriteTable(&out); err != nil || !strings.Contains(out.String(), want) || len(report.Problems) > 1 {
				t.Errorf("report (%v):\n%s", err, &out)
			}
		})
	}
}

func TestReportListsWhatTheCheckLeftOut(t *testing.T) {
	server, api, o := newCluster(t, "{}")
	server.Inject(kubetest.Fault{Resource: "events", Status: 403})
	o.MaxNodes = 1
	c := &check{Options: o, api: api}

	require.NoError(t, c.prepare(t.Context()))
	c.members[0].seen = &corev1.Pod{}
	c.findConflicts(t.Context())

	unseen := strings.Join(c.report().Unseen, "\n")
	assert.Contains(t, unseen, "the nodes that got no probe pod: cordoned, n2")
	assert.Contains(t, unseen, "whether other hosts use the probe pods' addresses")
}

func TestANodeThatAloneReachesNobodyIsAtFault(t *testing.T) {
	for cut, want := range map[string]string{
		"n1-n2 n1-n3": "n1 is at fault", "n1-n3 n2-n3": "n3 is at fault", "n1-n2": "n1 cannot reach n2", "n1-n2 n1-n3 n2-n3": "n1 cannot reach n2",
	} {
		_, api, o := newCluster(t, "{}")
		c := &check{Options: o, api: api}
		names := []string{"n1", "n2", "n3"}
		for _, from := range names {
			m := &member{Name: from, seen: &corev1.Pod{}}
			for _, to := range names {
				if to != from {
					m.paths = append(m.paths, Path{From: from, To: to, Reachable: !strings.Contains(cut, min(from, to)+"-"+max(from, to))})
				}
			}
			c.members = append(c.members, m)
		}
		c.blame(t.Context())
		got := c.report().Problems
		require.NotEmpty(t, got, "without the paths %s", cut)
		assert.True(t, strings.HasPrefix(got[0], want), "without the paths %s", cut)
		if strings.Contains(want, "fault") {
			assert.Len(t, got, 1, "without the paths %s", cut)
		}
	}
}

func TestCleanup(t *testing.T) {
	for name, fault := range map[string]kubetest.Fault{
		"interrupted while creating": {Verb: "create"},
		"interrupted while waiting":  {Verb: "list", Resource: "pods"},
		"second pod rejected":        {Verb: "create", Skip: 1, Status: 403},
		"response lost":              {Verb: "create", DropAfter: true},
	} {
		t.Run(name, func(t *testing.T) {
			server, api, o := newCluster(t, "{}")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if strings.HasPrefix(name, "interrupted") {
				fault.Before = cancel
			}
			server.Inject(fault)
			if _, err := Run(ctx, api, o); err == nil || server.Count("delete", "pods") == 0 {
				t.Errorf("error = %v after %d deletions", err, server.Count("delete", "pods"))
			}
		})
	}
}

func TestPodsNeverStart(t *testing.T) {
	_, api, o := newCluster(t, "{}")
	o.Timeout = time.Millisecond
	report, err := Run(t.Context(), api, o)
	if err != nil || len(report.Problems) != 2 || !strings.Contains(report.Problems[0], "did not start") {
		t.Errorf("report = %+v, error = %v", report, err)
	}
}

func TestRefusals(t *testing.T) {
	for want, c := range map[string]struct {
		ipam       string
		nodes, ips []string
	}{
		"fixed static address":   {ipam: `{"type":"static","addresses":[{"address":"192.0.2.1/24"}]}`},
		"pod that uses it":       {ipam: `{"type":"weft-ipam","range":"192.0.2.0/24","addresses":[{"address":"192.0.2.1/24"}]}`},
		"ipam.range":             {ipam: `{"type":"weft-ipam","range":"192.0.2.0"}`},
		"needs 2 free addresses": {ipam: `{"type":"weft-ipam","range":"192.0.2.0/30","gateway":"192.0.2.1"}`},
		"with --ip":              {ipam: `{"type":"static"}`},
		"1 address for 2 nodes":  {ips: []string{"192.0.2.1/24"}},
		"prefix length":          {ips: []string{"192.0.2.1"}},
		"repeated":               {nodes: []string{"n1", "n1"}},
		"no weft-agent pod":      {},
	} {
		server, api, o := newCluster(t, cmp.Or(c.ipam, "{}"))
		o.Nodes = c.nodes
		o.IPs = c.ips
		o.Image = ""
		if _, err := Run(t.Context(), api, o); err == nil || !strings.Contains(err.Error(), want) || server.Count("create", "") > 0 {
			t.Errorf("error = %v, want %q and no pods", err, want)
		}
	}
}

func TestHostDeviceNeedsNodes(t *testing.T) {
	for _, plugin := range []string{"host-device", "sriov"} {
		server, api, o := newCluster(t, "{}")
		server.Apply(`{kind: NetworkAttachmentDefinition, metadata: {name: nic}, spec: {config: '{"type":"` + plugin + `"}'}}`)
		o.Network = "nic"
		o.Timeout = time.Millisecond
		if _, err := Run(t.Context(), api, o); err == nil || !strings.Contains(err.Error(), "use --node") || server.Count("create", "") > 0 {
			t.Errorf("%s: error = %v, want a refusal and no pods", plugin, err)
		}
		o.Nodes = []string{"n1", "n2"}
		if _, err := Run(t.Context(), api, o); err != nil || server.Count("create", "") != 2 {
			t.Errorf("%s with --node: error = %v, want two pods", plugin, err)
		}
	}
}

func TestProbePodsGetTheNADsGateways(t *testing.T) {
	for ipam, want := range map[string]string{
		`{"type":"host-local","subnet":"192.0.2.0/24"}`:                       "", // host-local invents one, which need not exist
		`{"type":"host-local","subnet":"192.0.2.0/24","gateway":"192.0.2.9"}`: "192.0.2.9",
		`{"type":"whereabouts","range":"192.0.2.0/24","gateway":"192.0.2.9"}`: "192.0.2.9",
		`{"type":"weft-ipam","range":"192.0.2.0/24","gateway":"192.0.2.9"}`:   "192.0.2.9",
		`{"type":"weft-ipam","range":"192.0.2.0/24"}`:                         "",
	} {
		_, api, o := newCluster(t, ipam)
		c := &check{Options: o, api: api}
		if err := c.prepare(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := c.podSpec(c.members[0]).Spec.InitContainers[0].Env[0].Value; got != want {
			t.Errorf("%s: got the gateways %q, want %q", ipam, got, want)
		}
	}
}
