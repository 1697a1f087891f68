// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containernetworking/cni/libcni"

	"github.com/weftnet/weft/internal/cni/protocol/apply"
)

// startWithoutWeft attaches the fixture's sandbox through libcni, as a runtime does, and returns the
// path of the cached result.
func (f *fixture) startWithoutWeft() string {
	f.t.Helper()
	f.ok("DEL")
	list, err := libcni.ConfListFromBytes([]byte(f.json(map[string]any{
		"cniVersion": "1.0.0", "name": "early", "plugins": []any{f.delegate("pa", "result", result("1.0.0", "10.1.0.5/24"))},
	})))
	if err != nil {
		f.t.Fatal(err)
	}
	_, err = libcni.NewCNIConfigWithCacheDir(filepath.SplitList(f.path), f.dir, nil).AddNetworkList(f.t.Context(), list, &libcni.RuntimeConf{
		ContainerID: "cid1",
		IfName:      "eth0",
		NetNS:       f.netns,
		Args:        [][2]string{{"IgnoreUnknown", "1"}, {"K8S_POD_NAMESPACE", "default"}, {"K8S_POD_NAME", "pod-a"}, {"K8S_POD_UID", "uid-1"}},
	})
	if err != nil {
		f.t.Fatal(err)
	}
	f.calls()
	f.conf["binDir"] = filepath.SplitList(f.path)[1] // apply has no CNI_PATH
	return filepath.Join(f.results(), "early-cid1-eth0")
}

func (f *fixture) adoptCommand() *exec.Cmd {
	return f.applyCommandFor(apply.Request{Version: apply.Version, Task: apply.Adopt, Conf: []byte(f.json(f.conf)), PodUID: "uid-1", ResultsDir: f.results()})
}

// edit replaces text in a file.
func (f *fixture) edit(path, old, now string) {
	f.t.Helper()
	b, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(b), old) {
		f.t.Fatalf("want %q in %s: %v\n%s", old, path, err, b)
	}
	f.write(path, strings.ReplaceAll(string(b), old, now))
}

func TestAdoptedPodGetsItsNetworksAndLeavesNothing(t *testing.T) {
	for _, library := range []string{"libcni 1.3", "libcni 1.1"} {
		t.Run(library, func(t *testing.T) {
			f, _ := newPlugged(t, "neta", nil)
			if cached := f.startWithoutWeft(); library == "libcni 1.1" {
				f.edit(cached, `"netns":`, `"unknown":`)
			}
			f.wantOutcome(f.adoptCommand(), apply.Done)
			f.wantCalls()
			f.wantOutcome(f.applyCommand(apply.Plug), apply.Done)
			f.wantCalls("pb ADD net1")
			f.wantOutcome(f.adoptCommand(), apply.Done) // must keep the record
			f.ok("DEL")
			f.wantCalls("pb DEL net1", "pa DEL eth0")
			f.wantClean()
		})
	}
}

func TestPodIsNotAdopted(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(f *fixture, cached string)
		want   apply.Outcome
	}{
		"its namespace is gone":    {func(f *fixture, cached string) { f.edit(cached, f.netns, f.netns+"-gone") }, apply.Unsure},
		"another pod has its name": {func(f *fixture, cached string) { f.edit(cached, "uid-1", "uid-2") }, apply.Unsure},
		"the cache is cut short":   {func(f *fixture, cached string) { f.write(cached, `{"kind":"cniCa`) }, apply.Unsure},
		"the cache has no result":  {func(f *fixture, cached string) { f.edit(cached, `"result":`, `"unknown":`) }, apply.Unsure},
		"Multus attached it": {func(f *fixture, _ string) {
			f.write(filepath.Join(f.dir, "multus", "cid1"), f.json([]any{map[string]any{"Bytes": []byte(`{"name":"early","type":"pa"}`)}}))
		}, apply.Kept},
		"Multus attached it and keeps its cache elsewhere": {func(f *fixture, cached string) {
			f.edit(cached, `"config":`, `"config":`+f.json([]byte(`{"name":"early","plugins":[{"type":"multus-shim"}]}`))+`,"unknown":`)
		}, apply.Unsure},
	} {
		t.Run(name, func(t *testing.T) {
			f, _ := newPlugged(t, "neta", nil)
			tt.change(f, f.startWithoutWeft())
			f.wantOutcome(f.adoptCommand(), tt.want)
			f.wantCalls()
			if records := f.files(filepath.Join(f.state, "attachments")); len(records) > 0 {
				t.Errorf("records %q, want none", records)
			}
		})
	}
}
