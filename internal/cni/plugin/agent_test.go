// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// ADD waits for a restarting agent, whether the socket is missing, stale or closed mid-request.
func TestAgentComesBack(t *testing.T) {
	for name, before := range map[string]func(t *testing.T, socket string){
		"no socket": func(*testing.T, string) {},
		"a stale socket": func(t *testing.T, socket string) {
			t.Helper()
			l := listenAt(t, socket)
			l.SetUnlinkOnClose(false)
			l.Close()
		},
		"one that ends": func(t *testing.T, socket string) {
			t.Helper()
			l := listenAt(t, socket)
			go func() {
				if conn, err := l.Accept(); err == nil {
					conn.Close()
				}
				l.Close()
			}()
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			socket := filepath.Join(f.dir, "agent.sock")
			delete(f.conf, "manifests")
			f.conf["agentSocket"] = socket
			before(t, socket)

			answered := make(chan answer, 1)
			cmd := f.command("ADD")
			go func() { answered <- f.finish(cmd) }()
			// Start the new agent only after the call has begun.
			eventually.True(t, "the call to hold its record", func() bool { _, err := os.Stat(f.record()); return err == nil })

			eventually.True(t, "the earlier socket to be left", func() bool {
				conn, err := net.Dial("unix", socket)
				if err == nil {
					conn.Close()
				}
				return err != nil
			})
			if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
				t.Fatal(err)
			}
			l := listenAt(t, socket)
			defer l.Close()
			go serveAgent(l, unclaimed{claimed{r: f}})

			if got := <-answered; got.status != 0 {
				t.Errorf("ADD: %+v", got)
			}
			f.wantCalls("pa ADD eth0")
			f.ok("DEL")
		})
	}
}

// Without the agent, a pod with only the primary network starts, and other pods get code 11.
func TestAgentDown(t *testing.T) {
	f := newFixture(t)
	delete(f.conf, "manifests")
	f.conf["agentSocket"] = filepath.Join(f.dir, "no.sock")
	f.conf["capabilities"] = map[string]bool{"io.kubernetes.cri.pod-annotations": true}
	given := func(a map[string]string) {
		f.conf["runtimeConfig"] = map[string]any{"io.kubernetes.cri.pod-annotations": a}
	}
	given(map[string]string{"app": "x"})
	f.ok("ADD")
	f.wantCalls("pa ADD eth0")
	f.ok("DEL")
	f.wantCalls("pa DEL eth0")
	given(map[string]string{networks: " "})
	f.ok("ADD")
	f.ok("DEL")
	f.calls()

	f.conf["timeout"] = "400ms" // ADD waits a quarter of it for the agent
	given(map[string]string{networks: "neta"})
	f.wantError("ADD", cnierr.TryLater, "agent")
	given(map[string]string{"v1.multus-cni.io/default-network": "neta"})
	f.wantError("ADD", cnierr.TryLater, "agent")
	given(map[string]string{})
	f.conf["defaultNetworks"] = []string{"cn"}
	f.conf["clusterNetwork"] = "cn"
	f.wantError("ADD", cnierr.TryLater, "agent")
	delete(f.conf, "clusterNetwork")
	delete(f.conf, "defaultNetworks")
	delete(f.conf, "runtimeConfig")
	f.wantError("ADD", cnierr.TryLater, "agent")

	// Only the agent can move a prepared device.
	given(map[string]string{})
	f.write(filepath.Join(f.state, "devices", "claim.jsonl"), "{\n")
	f.wantError("ADD", cnierr.TryLater, "agent")
	f.wantCalls()
	f.wantClean()
}

// Nobody updates the conflist's copy of the primary network while the agent is down, as after a reset of the node.
func TestAddWithoutAgentUsesTheCurrentPrimaryNetwork(t *testing.T) {
	for name, c := range map[string]struct {
		file  func(f *fixture) string
		label string
	}{
		"a changed plugin":   {func(f *fixture) string { return f.primaryFile("defnet", "pa") }, "new"},
		"a new chained one":  {func(f *fixture) string { return f.primaryFile("defnet", "pa", "pb", "pc") }, "new"},
		"half a file":        {func(f *fixture) string { return f.primaryFile("defnet", "pa")[:40] }, "old"},
		"another network":    {func(f *fixture) string { return f.primaryFile("other", "pa") }, "old"},
		"another first type": {func(f *fixture) string { return f.primaryFile("defnet", "pc") }, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			delete(f.conf, "manifests")
			f.conf["agentSocket"] = filepath.Join(f.dir, "no.sock")
			f.conf["runtimeConfig"] = map[string]any{"io.kubernetes.cri.pod-annotations": map[string]string{}}
			f.conf["delegates"] = []any{map[string]any{"cniVersion": "1.0.0", "name": "defnet", "plugins": []any{f.delegate("pa", "label", "old"), f.delegate("pb")}}}
			f.conf["primaryConf"] = filepath.Join(f.dir, "10-primary.conflist")
			f.write(filepath.Join(f.dir, "10-primary.conflist"), c.file(f))

			f.ok("ADD")

			assert.Contains(t, string(f.decoded().Attachments[0].Conf.Plugins[0].Conf), `"label":"`+c.label+`"`)
			f.wantCalls("pa ADD eth0", "pb ADD eth0")
		})
	}
}

// primaryFile returns a conflist whose plugins have the label "new".
func (f *fixture) primaryFile(name string, kinds ...string) string {
	var plugins []any
	for _, kind := range kinds {
		plugins = append(plugins, f.delegate(kind, "label", "new"))
	}
	return f.json(map[string]any{"cniVersion": "1.0.0", "name": name, "plugins": plugins})
}

func TestPodThatRequestsNetworksNeedsASourceOfThem(t *testing.T) {
	for annotation, starts := range map[[2]string]bool{
		{networks, "neta"}:                           false,
		{"v1.multus-cni.io/default-network", "neta"}: false,
		{networks, "[]"}:                             true,
		{"app", "web"}:                               true,
	} {
		t.Run(annotation[0]+"="+annotation[1], func(t *testing.T) {
			f := newFixture(t)
			kerneltest.PrivateRun(t)
			delete(f.conf, "manifests")
			f.conf["runtimeConfig"] = map[string]any{"io.kubernetes.cri.pod-annotations": map[string]string{annotation[0]: annotation[1]}}

			if starts {
				f.ok("ADD")
				f.wantCalls("pa ADD eth0")
				return
			}
			f.wantError("ADD", cnierr.Config, "the pod requests networks; set agentSocket, kubeconfig or manifests")
			f.wantCalls()
		})
	}
}

// Without a source of pods, a pod with prepared devices is still rejected. Other sandboxes start.
func TestClaimedWithoutKubernetes(t *testing.T) {
	f := newFixture(t)
	kerneltest.PrivateRun(t)
	delete(f.conf, "manifests")
	devices := filepath.Join(f.state, "devices")
	records, err := journal.Open(devices, "devices")
	if err != nil {
		t.Fatal(err)
	}
	rec, err := records.Acquire(t.Context(), "claim")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(rec.Begin(journal.Intent{PodUID: "uid-1", Body: []byte("{}")}), rec.Close(), records.Close()); err != nil {
		t.Fatal(err)
	}
	f.wantError("ADD", cnierr.TryLater, "the pod's DRA devices require weft-agent")
	f.wantCalls()
	f.wantClean()
	for _, args := range []string{"IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=other;K8S_POD_UID=uid-2", "IgnoreUnknown=1"} {
		f.ok("ADD", "CNI_ARGS="+args)
		f.ok("DEL", "CNI_ARGS="+args)
	}
	f.calls()
	if err := os.Remove(filepath.Join(devices, "claim.jsonl")); err != nil {
		t.Fatal(err)
	}
	f.ok("ADD")
	f.ok("DEL")
}
