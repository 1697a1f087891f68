// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// wrongLists returns lists of valid attachments that omit the sandbox cid1.
func wrongLists() map[string]any {
	return map[string]any{
		"null": nil, "empty": []any{}, "partial": []any{map[string]any{"containerID": "other", "ifname": "eth0"}},
	}
}

// newRunning returns a fixture with a real network namespace and a primary network that supports GC.
func newRunning(t *testing.T) *fixture {
	t.Helper()
	f := newFixture(t)
	f.netns = kerneltest.RemovableNetns(t)
	f.conf["cniVersion"] = "1.1.0"
	f.conf["delegates"] = []any{f.delegate("pa", "cniVersion", "1.1.0", "name", "defnet")}
	return f
}

// wantHarmlessGC runs GC and checks that no call to a delegate releases anything of cid1.
func (f *fixture) wantHarmlessGC(list any) {
	f.t.Helper()
	f.calls()
	f.conf["cni.dev/valid-attachments"] = list
	f.ok("GC")
	for _, e := range f.started() {
		if e.Command != "GC" || !slices.Contains(valid(f.t, e.Stdin), "cid1/eth0") {
			f.t.Errorf("%s got %s with %s; want only GC with cid1/eth0 as valid", e.Type, e.Command, e.Stdin)
		}
	}
	f.calls()
}

func (f *fixture) removeNetns() {
	f.t.Helper()
	if err := kernel.RemoveNetns(f.netns); err != nil {
		f.t.Fatal(err)
	}
}

func TestGCKeepsARunningPodThatTheListOmits(t *testing.T) {
	for name, list := range wrongLists() {
		t.Run(name, func(t *testing.T) {
			f := newRunning(t)
			f.pod(networks, "neta")
			f.ok("ADD")
			f.wantHarmlessGC(list)
			f.removeNetns()
			f.ok("GC")
			f.wantClean()
		})
	}
}

func TestGCKeepsARunningPodWithACorruptRecord(t *testing.T) {
	f := newRunning(t)
	f.pod(networks, "neta")
	f.ok("ADD")
	text, err := os.ReadFile(f.record())
	if err != nil {
		t.Fatal(err)
	}
	f.write(f.record(), string(text)+"}{\n}{\n")
	f.wantHarmlessGC([]any{map[string]any{"containerID": "cid1", "ifname": "eth0"}})
}

func TestGCKeepsARunningPodOfMultus(t *testing.T) {
	for name, list := range wrongLists() {
		for _, key := range []string{"netns", "result"} { // where new and old libcni name the namespace
			t.Run(name+" "+key, func(t *testing.T) {
				f := newRunning(t)
				conf := []byte(f.json(f.conf["delegates"].([]any)[0]))
				cached := map[string]any{"kind": "cniCacheV1", "containerId": "cid1", "ifName": "eth0", "config": conf}
				cached[key] = map[string]any{
					"netns":  f.netns,
					"result": map[string]any{"cniVersion": "1.1.0", "interfaces": []any{map[string]any{"name": "eth0", "sandbox": f.netns}}},
				}[key]
				dir := f.conf["cniDir"].(string)
				f.write(filepath.Join(dir, "cid1"), f.json([]any{map[string]any{"Name": "defnet", "Bytes": conf}}))
				f.write(filepath.Join(dir, "results", "defnet-cid1-eth0"), f.json(cached))
				f.wantHarmlessGC(list)
				f.removeNetns()
				f.conf["cni.dev/valid-attachments"] = []any{}
				f.ok("GC")
				f.wantCalls("pa DEL eth0", "pa GC ")
			})
		}
	}
}

// Without a list, the primary network would release the addresses of pods that predate Weft.
func TestGCWithoutAListIsNotForwarded(t *testing.T) {
	f := newRunning(t)
	f.conf["cni.dev/valid-attachments"] = nil
	f.ok("GC")
	f.wantCalls()
}

// CRI-O sends only one DEL.
func TestOneFailedDelIsRetriedByTheNextCall(t *testing.T) {
	for _, retryOnError := range []bool{false, true} {
		f := newFixture(t)
		f.conf["retryDeleteOnError"] = retryOnError
		f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0", "fail", map[string]any{"DEL": map[string]any{"code": 5, "msg": "no", "times": 1}}))
		f.pod(networks, "neta")
		f.ok("ADD")
		f.wantError("DEL", pluginIOFailure, "no")
		f.ok("DEL", "CNI_CONTAINERID=cid2")
		f.wantClean()
	}
}

// The runtime's own cache shows the pods that it attached before Weft was installed.
func TestGCKeepsARunningPodThatPredatesWeft(t *testing.T) {
	f := newRunning(t)
	f.write(filepath.Join(f.dir, "lib/cni/results/defnet-cid1-eth0"), f.json(map[string]any{"kind": "cniCacheV1", "containerId": "cid1", "netns": f.netns}))
	f.conf["cni.dev/valid-attachments"] = []any{}
	gc := f.command("GC", "PATH=/usr/bin:/bin")
	gc.Path, gc.Args = "/bin/sh", []string{"sh", "-c", `mount --bind "$0" /var/lib && exec "$1"`, filepath.Join(f.dir, "lib"), f.bin}
	gc.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	a := f.finish(gc)
	if calls := f.started(); a.status != 0 || len(calls) != 1 || !slices.Equal(valid(t, calls[0].Stdin), []string{"cid1/eth0"}) {
		t.Errorf("GC gave %+v and made the calls %+v; want one GC with cid1/eth0 as valid", a, calls)
	}
}
