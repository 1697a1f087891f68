// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import (
	"fmt"
	"os/exec"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/test/crash/ptrace"
)

// macvlans returns a constructor for a fixture whose two secondary networks are lone macvlan plugins.
func macvlans(t *testing.T, h *kernel.Netns) func(t *testing.T, tl tools) *fixture {
	t.Helper()
	const master = "macvlans"
	if err := h.AddBridge(master); err != nil {
		t.Fatal(err)
	}
	removeBridge(t, h, master)
	if err := h.SetUp(master, true); err != nil {
		t.Fatal(err)
	}
	var bridges atomic.Int64
	return func(t *testing.T, tl tools) *fixture {
		t.Helper()
		f := realPlugins(t, tl, h, fmt.Sprintf("weft%d", bridges.Add(1)))
		for _, conf := range f.confs[1:] {
			conf["type"] = "macvlan"
			conf["master"] = master
		}
		f.networks(t, f.confs[0], f.confs[1], f.confs[2])
		return f
	}
}

func (f *fixture) pod(t *testing.T) *kernel.Netns {
	t.Helper()
	pod, err := kernel.OpenNetns(f.netns)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pod.Close() })
	return pod
}

// Kill DEL while it deletes links together. The pod has its own link in the group that DEL tries first.
func TestCrashOfGroupDeletion(t *testing.T) {
	tl, h := newReal(t)
	plain := macvlans(t, h)
	withOwnLink := func(t *testing.T, tl tools) *fixture {
		t.Helper()
		f := plain(t, tl)
		present, clean := f.present, f.clean
		f.present = func(t *testing.T, f *fixture) {
			t.Helper()
			present(t, f)
			if out, err := exec.Command("nsenter", "--net="+f.netns, "ip", "link", "add", "own", "group", "9479", "type", "bridge").CombinedOutput(); err != nil {
				t.Fatalf("add the pod's own link: %v: %s", err, out)
			}
		}
		f.clean = func(t *testing.T, f *fixture) {
			t.Helper()
			if err := f.pod(t).RemoveLink("own"); err != nil {
				t.Errorf("want the pod's own link to survive DEL: %v", err)
			}
			clean(t, f)
		}
		return f
	}
	added := []string{"ADD"}
	runScenarios(t, tl, []scenario{
		{name: "DEL then DEL", setup: withOwnLink, before: added, kill: "DEL", after: []string{"DEL"}, killEvery: 1, from: firstNetlink, to: afterLastNetlink},
		{name: "DEL then ADD and DEL", setup: plain, before: added, kill: "DEL", after: []string{"ADD", "DEL"}, killEvery: 2, from: firstNetlink, to: afterLastNetlink},
	}, minKills(7))
}

// Kill the repair of net2. The next repair must restore the same MAC and address, and DEL must leave
// nothing.
func TestCrashOfRepair(t *testing.T) {
	tl, h := newReal(t)
	plain := macvlans(t, h)

	setup := func(t *testing.T, tl tools) *fixture {
		t.Helper()
		f := plain(t, tl)
		f.startAgent(t, "neta,netb", "neta,netb")
		f.plug.real = true
		present := f.present
		pod := f.pod(t)
		first := ""
		f.present = func(t *testing.T, f *fixture) {
			t.Helper()
			present(t, f)
			links, err := pod.Links()
			i := slices.IndexFunc(links, func(l kernel.Link) bool { return l.Name == "net2" && len(l.Addrs) > 0 })
			if i < 0 {
				t.Fatalf("want net2 with an address, got %+v, %v", links, err)
			}
			if now := fmt.Sprint(links[i].MAC, links[i].Addrs[0]); first == "" {
				first = now
				f.plug.lost = apply.Lost{IfName: "net2", Index: links[i].Index}
			} else if now != first {
				t.Errorf("net2 has %s, want %s", now, first)
			}
		}
		return f
	}

	lost := []string{"ADD", loseLink}
	runScenarios(t, tl, []scenario{
		{name: "repair then repair", setup: setup, before: lost, kill: repaired, after: []string{repaired, "CHECK", "DEL"}, killEvery: 5, from: firstNetlink},
		{name: "repair then DEL", setup: setup, before: lost, kill: repaired, after: []string{"DEL"}, killEvery: 11, from: firstNetlink},
	}, minKills(14))
}

// afterLastNetlink returns a kill point shortly after the last netlink request.
func afterLastNetlink(calls []ptrace.Call) int {
	n := 0
	for i, c := range calls {
		if c.Name == "sendto" {
			n = i + 1
		}
	}
	return min(len(calls), n+3)
}
