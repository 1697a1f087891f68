// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

// remedyOf returns the remedy of the first check that is about weft-cni and is not ok.
func remedyOf(r *Report) string {
	i := slices.IndexFunc(r.Checks, func(c Check) bool { return c.Result != ResultOK && strings.Contains(c.Text, "weft-cni") })
	if i < 0 {
		return ""
	}
	return r.Checks[i].Remedy
}

// The messages are those of the lab's TestBrokenNode, which also tries the remedies.
func TestNodeWhoseRuntimeCannotFindWeftCNI(t *testing.T) {
	const (
		stuck     = `{kind: Pod, metadata: {name: a, namespace: shop, uid: u}, spec: {nodeName: n1}}`
		reinstall = "kubectl delete pod -n kube-system agent"
		compare   = "if it is not /opt/cni/bin, set the Helm value directories.cniBin to it"
		blocked   = "cannot start or stop pods, according to an event of pod shop/a"
	)
	ago := func(d time.Duration) string { return time.Now().Add(-d).UTC().Format(time.RFC3339) }
	event := func(age time.Duration, dir string) string {
		return fmt.Sprintf(`{kind: Event, metadata: {name: e, namespace: shop, creationTimestamp: %q}, lastTimestamp: "2999-01-01T00:00:00Z",
  reason: FailedCreatePodSandBox, involvedObject: {uid: u}, message: 'plugin type="weft-cni" failed (add): failed to find plugin "weft-cni" in path [%s]'}`, ago(age), dir)
	}
	started := func(name string, age time.Duration, spec string) string {
		return fmt.Sprintf(`{kind: Pod, metadata: {name: %s, namespace: shop, uid: %[1]s}, spec: {%s},
  status: {conditions: [{type: PodReadyToStartContainers, status: "True", lastTransitionTime: %q}]}}`, name, spec, ago(age))
	}
	notReady := func(dirs string) string {
		return strings.Replace(doctortest.ReadyNode, `status: "True"`, `status: "False", message: 'failed to find plugin "weft-cni" in path [`+dirs+`]'`, 1)
	}

	agent := doctortest.AgentPod("", "", `"binDir": "/opt/cni/bin", "plugins": ["bridge", "weft-cni"]`)
	lost := doctortest.AgentPod("", "", `"binDir": "/opt/cni/bin", "plugins": ["bridge"], "problems": ["weft-cni is missing"]`)
	failedInWeft := func(age time.Duration) string {
		return fmt.Sprintf(`{kind: Event, metadata: {name: w, namespace: shop, creationTimestamp: %q}, involvedObject: {uid: u}, reason: FailedAddInterface}`, ago(age))
	}
	fresh := event(time.Minute, "/usr/lib/cni")
	repeated := strings.Replace(event(3*time.Hour, "/usr/lib/cni"), "2999-01-01T00:00:00Z", ago(time.Minute), 1)
	deleted := strings.Replace(started("u", time.Hour, "nodeName: n1"), "name: u", `name: a, deletionTimestamp: "2026-01-01T00:00:00Z"`, 1)

	for name, c := range map[string]struct {
		objects      []string
		result, text string
		remedy       string
	}{
		"weft-cni has run since":          {objects: []string{doctortest.ReadyNode, agent, stuck, fresh, failedInWeft(time.Second)}},
		"weft-cni ran before":             {[]string{doctortest.ReadyNode, agent, stuck, fresh, failedInWeft(time.Hour)}, "fault", blocked, compare},
		"removed":                         {[]string{doctortest.ReadyNode, lost}, "fault", "weft-cni is missing", reinstall},
		"removed, containerd 2":           {[]string{notReady("/opt/cni/bin"), lost}, "fault", "weft-cni", reinstall},
		"emptied, containerd 2":           {[]string{notReady("/a /opt/cni/bin/"), doctortest.AgentPod("", "", `"binDir": "/opt/cni/bin"`)}, "fault", "weft-cni", reinstall},
		"elsewhere, containerd 2":         {[]string{notReady("/usr/lib/cni"), agent}, "fault", "weft-cni", "directories.cniBin=/usr/lib/cni "},
		"shell syntax in the path":        {[]string{notReady("/a;reboot"), agent}, "fault", "weft-cni", "directories.cniBin=DIRECTORY "},
		"elsewhere, containerd 1.7":       {[]string{doctortest.ReadyNode, agent, fresh, stuck, started("b", time.Hour, "nodeName: n1")}, "fault", blocked, compare},
		"a pod cannot stop":               {[]string{doctortest.ReadyNode, agent, strings.ReplaceAll(fresh, `"weft-cni"`, `\"weft-cni\"`), deleted}, "fault", blocked, compare},
		"an event chooses a path":         {[]string{doctortest.ReadyNode, agent, event(time.Minute, "/tmp/forged"), stuck}, "fault", blocked, compare},
		"a repeated event":                {[]string{doctortest.ReadyNode, agent, repeated, stuck}, "fault", blocked, compare},
		"an old event with a future time": {[]string{doctortest.ReadyNode, agent, event(11*time.Minute, "/usr/lib/cni"), stuck}, "warn", blocked, compare},
		"a host-network pod started":      {[]string{doctortest.ReadyNode, agent, fresh, stuck, started("b", 0, "nodeName: n1, hostNetwork: true")}, "fault", blocked, compare},
		"another node started a pod":      {[]string{doctortest.ReadyNode, agent, fresh, stuck, started("b", 0, "nodeName: n2")}, "fault", blocked, compare},
		"the node started a pod":          {objects: []string{doctortest.ReadyNode, agent, fresh, stuck, started("b", 0, "nodeName: n1")}},
		"the event's pod runs":            {objects: []string{doctortest.ReadyNode, agent, fresh, started("u", time.Hour, "nodeName: n1")}},
		"the event's pod is gone":         {objects: []string{doctortest.ReadyNode, agent, fresh}},
		"another namespace's event":       {objects: []string{doctortest.ReadyNode, agent, strings.Replace(fresh, "shop", "other", 1), stuck}},
		"a network lacks its plugins":     {objects: []string{doctortest.ReadyNode, agent, strings.Replace(fresh, `plugin "weft-cni"`, `plugin "macvlan"`, 1), stuck}},
	} {
		t.Run(name, func(t *testing.T) {
			api := doctortest.ServeObjects(t, c.objects...)
			report, err := Cluster(t.Context(), api)
			if err != nil {
				t.Fatal(err)
			}
			if c.result == "" {
				doctortest.Expect(t, report, "ok nodes: Weft is healthy on 1 of 1")
				return
			}

			doctortest.Expect(t, report, c.result+" nodes: "+c.text)
			if text := fmt.Sprint(report.Checks); strings.Contains(text, "is healthy") || strings.Contains(text, "forged") {
				t.Errorf("the node is called healthy, or an event is quoted: %s", text)
			}
			if got := remedyOf(report); !strings.Contains(got, c.remedy) {
				t.Errorf("the remedy is %q, want %q", got, c.remedy)
			}
			if c.objects[0] == doctortest.ReadyNode && c.objects[1] == lost {
				return // explain node finds the agent by labels that agentPod lacks
			}
			if got := remedyOf(ExplainNode(t.Context(), "n1", nil, api)); !strings.Contains(got, c.remedy) {
				t.Errorf("the remedy of explain node is %q, want %q", got, c.remedy)
			}
		})
	}
}

func TestContainerdPluginDirectory(t *testing.T) {
	const debian = "[plugins.\"io.containerd.grpc.v1.cri\".cni]\n  bin_dir = \"/usr/lib/cni\"\n"
	const elsewhere = " weft-cni: containerd looks for plugins in /usr/lib/cni, but weft-cni is in /opt/cni/bin"

	for name, c := range map[string]struct {
		config, want string
		edit         func(*doctortest.Host)
	}{
		"Debian":                {config: debian, want: "fault" + elsewhere},
		"containerd 2":          {config: "imports = []\nbin_dir = ''\nbin_dirs = ['/usr/lib/cni']", want: "fault" + elsewhere},
		"an import may differ":  {config: "imports = ['/etc/containerd/conf.d/*.toml']\n" + debian, want: "warn" + elsewhere},
		"two directories":       {config: "bin_dirs = [\n  '/usr/lib/cni',\n  '/opt/cni/bin',\n]"},
		"the default":           {config: "# bin_dir = '/usr/lib/cni'\nbin_dir = ''"},
		"a link":                {config: debian, edit: func(h *doctortest.Host) { h.Link("/opt/cni/bin", "usr/lib/cni") }},
		"it serves only Docker": {config: debian, edit: func(h *doctortest.Host) { h.Remove("run/containerd") }},
	} {
		t.Run(name, func(t *testing.T) {
			h := doctortest.NewHost(t)
			h.Write("etc/containerd/config.toml", c.config)
			h.Write("run/containerd/io.containerd.grpc.v1.cri/sandboxes/1/shm", "")
			if c.edit != nil {
				c.edit(h)
			}

			report := Node(t.Context(), Options{Root: h.Dir, Version: version, Now: at})

			if c.want == "" {
				doctortest.Expect(t, report)
				return
			}
			doctortest.Expect(t, report, c.want)
			if got, want := remedyOf(report), "directories.cniBin=/usr/lib/cni "; !strings.Contains(got, want) {
				t.Errorf("the remedy is %q, want %q", got, want)
			}
		})
	}
}
