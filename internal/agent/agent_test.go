// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// With the real agent and plugin, an ADD makes no API reads and one write. DEL works without the
// agent.
func TestOneADDIsOneWrite(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("web", "neta"))
	r.server.Apply(kubeSystem)
	r.startReady()
	r.awaitClusterID()
	r.server.ResetRequests()
	r.add("web", "neta")
	if d := cmp.Diff([]string{"pa ADD eth0", "pb ADD net1"}, r.calls()); d != "" {
		t.Error(d)
	}
	want := []string{"primary eth0 10.1.0.5", "default/neta net1 10.2.0.7"}
	if d := cmp.Diff(want, r.status("web")); d != "" { // the ADD waited for it
		t.Error(d)
	}
	if d := cmp.Diff([]string{"patch pods web status"}, r.requests()); d != "" {
		t.Error(d)
	}

	before := r.read(r.published())
	r.stop()
	if r.read(r.published()) != before {
		t.Error("stopping the agent changed the published conflist")
	}
	r.del("web")
	if d := cmp.Diff([]string{"pb DEL net1", "pa DEL eth0"}, r.calls()); d != "" {
		t.Error(d)
	}
	r.wantClean()

	r.startReady()
	if r.read(r.published()) != before {
		t.Error("restarting the agent changed the published conflist")
	}
	r.awaitClusterID()
	if d := cmp.Diff([]string{"patch pods web status", "list namespaces"}, r.requests()); d != "" { // the ADD's write, and the start's read
		t.Error(d)
	}
}

// Pods without secondary networks start without the agent and get their status when it returns.
func TestPlainPodsWithoutAgent(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("plain", ""))
	r.startReady()
	r.stop()
	r.add("plain", "")
	if code, out := r.cni("ADD", "web", podAnnotations("neta")); code == 0 || !strings.Contains(out, `"code": 11`) && !strings.Contains(out, `"code":11`) {
		t.Errorf("a pod with networks, without agent: exit %d: %s", code, out)
	}
	if got := r.status("plain"); got != nil {
		t.Errorf("status %q without agent", got)
	}
	r.startReady()
	r.await("the status is written", func() bool { return len(r.status("plain")) == 1 })
	r.del("plain")
	r.wantClean()
}

// A missing NAD causes an event. Once it is created, the next ADD succeeds.
func TestMissingNADCreatedLater(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("web", "netz"))
	r.startReady()
	code, out := r.cni("ADD", "web", podAnnotations("netz"))
	if code != 1 || !strings.Contains(out, "default/netz") {
		t.Errorf("exit %d: %s", code, out)
	}
	r.await("the failure is reported", func() bool {
		events := r.server.Events("default")
		return len(events) == 1 && events[0].Reason == "NoNetworkFound" && events[0].Pod == "web" && strings.Contains(events[0].Message, "default/netz")
	})
	r.server.Apply(r.nad("netz", r.delegate("pc", "10.3.0.9/24", "cniVersion", "1.0.0")))
	r.add("web", "netz")
	if d := cmp.Diff([]string{"primary eth0 10.1.0.5", "default/netz net1 10.3.0.9"}, r.status("web")); d != "" {
		t.Error(d)
	}
	r.del("web")
	r.wantClean()
}

// An invalid configuration reports every error, exits with 2 and creates nothing.
func TestInvalidConfiguration(t *testing.T) {
	r := newRig(t)
	r.config["nodeName"] = "A"
	r.config["unknown"] = true
	r.config["networkDriver"] = map[string]any{"enabled": "perhaps"}
	for _, command := range []string{"run", "check-config", "install", "uninstall"} {
		cmd := r.command(command)
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != 2 {
			t.Errorf("%s: exit %d", command, code)
		}
		for _, part := range []string{"agent.yaml:1: nodeName: ", "agent.yaml:1: unknown: ", "agent.yaml:1: networkDriver.enabled: "} {
			if !strings.Contains(string(out), part) {
				t.Errorf("%s: %q is missing from\n%s", command, part, out)
			}
		}
	}

	r.config["nodeName"] = "n1"
	r.config["kubeconfig"] = filepath.Join(r.dir, "none")
	delete(r.config, "unknown")
	delete(r.config, "networkDriver")
	cmd := r.command()
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 2 || !strings.Contains(string(out), "kubeconfig: ") {
		t.Errorf("no kubeconfig: exit %d\n%s", cmd.ProcessState.ExitCode(), out)
	}

	for _, name := range []string{"run", "state", "net.d/00-weft.conflist"} {
		if _, err := os.Lstat(filepath.Join(r.dir, name)); err == nil {
			t.Errorf("%s was created", name)
		}
	}
	if n := r.server.Count("", ""); n != 0 {
		t.Errorf("%d requests were sent", n)
	}
}

// Metrics, health and the debug socket work, and neither they nor the log leak the token.
func TestEndpoints(t *testing.T) {
	r := newRig(t)
	r.config["pprof"] = true
	r.server.Apply(r.pod("web", "neta") + "\n---\n" + r.pod("waits", "neta,netz"))
	r.startReady()
	r.add("web", "neta")

	seen := []string{}
	for path, parts := range map[string][]string{
		"/healthz": {"ok"},
		"/readyz":  {"ok"},
		"/metrics": {
			"weft_ready 1", "weft_conf_published 1", `weft_planner_requests_total{code="0",verb="plan"} 1`,
			`weft_planner_requests_total{code="0",verb="report"} 1`, `weft_status_writes_total{outcome="written"} 1`,
			`weft_apiserver_requests_total{resource="pods/status",verb="patch"} 1`, "weft_cache_age_seconds", "process_resident_memory_bytes",
		},
		"/debug/pprof/cmdline": {"weft-agent"},
	} {
		code, text := r.get(path)
		if code != 200 {
			t.Errorf("GET %s = %d %s, want 200", path, code, text)
		}
		for _, part := range parts {
			if !strings.Contains(text, part) {
				t.Errorf("%s: %q is not in\n%s", path, part, text)
			}
		}
		seen = append(seen, text)
	}

	r.await("the ADD is measured", func() bool {
		_, text := r.get("/metrics")
		return strings.Contains(text, `weft_cni_duration_seconds_count{plugin="",verb="ADD"} 1`) &&
			strings.Contains(text, `weft_cni_duration_seconds_count{plugin="pb",verb="ADD"} 1`) &&
			strings.Contains(text, "weft_lane_wait_seconds_count 1") && strings.Contains(text, `weft_records{state="finished"} 1`)
	})
	seen = append(seen, r.checkDebugSocket()...)

	r.stop()
	seen = append(seen, r.agent.log.String())
	for _, text := range seen {
		if strings.Contains(text, token) || strings.Contains(text, "eyJ") {
			t.Errorf("the token is in\n%s", text)
		}
	}
}

// The agent reports the same problems as "weft get networks" finds on the API server.
func TestDebugSocketShowsUnusableNetwork(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.nad("bad", json.RawMessage(`{"cniVersion":"1.0.0","type":"pb","ipam":{"type":"weft-ipam","range":"10.3.0.0/33"}}`)))
	r.startReady()
	all, err := r.debug().Networks(t.Context(), "")
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(all.Networks), 2)
	for _, n := range all.Networks {
		if n.Name == "bad" {
			assert.Contains(t, n.Problem, "ipam.range", n.Name)
		} else {
			assert.Empty(t, n.Problem, n.Name)
		}
	}
}

// checkDebugSocket checks the responses for the two pods and returns them.
func (r *rig) checkDebugSocket() []string {
	t := r.t
	c := r.debug()
	node, err := c.Node(t.Context())
	require.NoError(t, err)
	n := node.State
	assert.Equal(t, "n1", n.Name)
	assert.True(t, n.Ready, "n.Ready")
	assert.True(t, n.Conf.Published, "n.Conf.Published")
	assert.Equal(t, "10-primary.conflist", filepath.Base(n.Conf.Primary))
	assert.True(t, n.Cache.Synced, "n.Cache.Synced")
	assert.Equal(t, 2, n.Counts.Pods)
	assert.Equal(t, 1, n.Counts.Networks)
	assert.Equal(t, 1, n.Counts.Records)
	assert.NotEmpty(t, n.Conditions)

	pods, err := c.Pods(t.Context(), "", "")
	require.NoError(t, err)
	require.Len(t, pods.Pods, 2)
	waits, web := pods.Pods[0], pods.Pods[1]
	assert.Equal(t, "waits", waits.Name)
	assert.Empty(t, waits.Sandboxes)
	assert.Equal(t, "web", web.Name)
	require.Len(t, web.Sandboxes, 1)
	assert.True(t, web.Cached, "web.Cached")
	assert.EqualValues(t, "written", web.NetworkStatus.State)

	a := web.Sandboxes[0].Attachments[1]
	assert.Equal(t, "default/neta", a.Network)
	assert.Equal(t, "net1", a.Interface)
	assert.Equal(t, "02:00:00:00:00:01", a.MAC)
	assert.EqualValues(t, "done", a.Phase)
	assert.Equal(t, "10.2.0.7/24", a.Addresses[0])
	assert.Equal(t, "pb", a.Plugins[0])

	networks, err := c.Networks(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, networks.Networks, 1)
	assert.Equal(t, 1, networks.Networks[0].Pods)
	assert.Equal(t, "pb", networks.Networks[0].Types[0])

	good, err := c.Explain(t.Context(), "default", "web")
	require.NoError(t, err)
	assert.Len(t, good.Plan.Attachments, 2)
	assert.Empty(t, good.Plan.Faults)
	bad, err := c.Explain(t.Context(), "default", "waits")
	require.NoError(t, err)
	require.Len(t, bad.Plan.Faults, 1)
	assert.Contains(t, bad.Plan.Faults[0].Text+bad.Plan.Faults[0].Object, "netz")
	return []string{r.json(node), r.json(pods), r.json(networks), r.json(good), r.json(bad)}
}
