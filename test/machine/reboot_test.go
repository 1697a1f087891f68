// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package machine_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
)

// disk persists across boots.
const disk = "/disk"

// The most stale records that one ADD cleans up. A failed ADD takes more, because it can add a record.
const (
	sweepBound       = 4
	failedSweepBound = 8
)

// Sizes of the address ranges, which are exhausted before the reboot. The sweep needs several calls for held: a
// failed ADD leaves more than the next one may clean up.
const (
	held          = failedSweepBound + sweepBound + 1
	collectedHeld = 2
)

// A reboot destroys sandboxes without a DEL, including one in the middle of ADD. Later calls clean up
// a few records each, and GC cleans up all of them. Addresses are released and live pods are
// unaffected.
func TestReboot(t *testing.T) {
	requireVM(t)
	switch boot := os.Getenv("WEFT_VM_BOOT"); boot {
	case "1":
		t.Run("before", beforeReboot)
	case "2":
		before, err := os.ReadFile(filepath.Join(disk, "boot"))
		must(t, err)
		if string(before) == journal.BootID() {
			t.Fatal("the boot ID has not changed")
		}
		t.Run("swept", afterReboot)
		t.Run("collected", collectAfterReboot)
	default:
		t.Fatalf("WEFT_VM_BOOT = %q, want 1 or 2", boot)
	}
}

// sweptNode is cleaned up by the sweep, collectedNode by GC.
func sweptNode(t *testing.T) *node {
	t.Helper()
	return newNode(t, filepath.Join(disk, "swept"))
}

func collectedNode(t *testing.T) *node {
	t.Helper()
	return newNode(t, filepath.Join(disk, "collected"), binaries.Delegate(t, "slow"))
}

func beforeReboot(t *testing.T) {
	must(t, os.WriteFile(filepath.Join(disk, "boot"), []byte(journal.BootID()), 0o600))
	swept, collected := sweptNode(t), collectedNode(t)
	for n, held := range map[*node]int{swept: held, collected: collectedHeld} {
		n.nad("few", named("net-few", n.addresses(map[string]any{
			"subnet": "10.79.0.0/24", "rangeStart": "10.79.0.2", "rangeEnd": fmt.Sprintf("10.79.0.%d", 1+held),
		}, map[string]any{"type": "dummy"})), "")
		for i := range held {
			n.ok("ADD", n.persistentPod(fmt.Sprintf("p%d", i), "few"))
		}
		n.wantError("ADD", n.persistentPod("late", "few"), "no IP addresses available")
	}
	c := openNICs(t, 1)
	collected.nad("vf", collected.ipam("net-vf", "10.80.0.0/24", map[string]any{
		"type": "host-device", "pciBusID": c.vfs()[0],
	}), "")
	collected.ok("ADD", collected.persistentPod("vf", "vf"))
	collected.hang()
	for _, n := range []*node{swept, collected} {
		t.Logf("%s: records %v, addresses %v", n.dir, n.records(), n.leases())
	}
}

// persistentPod creates a pod whose network namespace exists until the VM stops.
func (n *node) persistentPod(name, networks string) pod {
	n.t.Helper()
	p := n.pod(name, networks)
	p.netns = filepath.Join("/run/netns", filepath.Base(n.dir)+"-"+name)
	ns, err := kernel.CreateNetns(p.netns)
	must(n.t, err)
	must(n.t, ns.Close())
	return p
}

// hang starts an ADD that is still running when the VM stops.
func (n *node) hang() {
	n.t.Helper()
	log := n.at("slow.jsonl")
	must(n.t, os.MkdirAll(n.at("hold"), 0o700))
	n.nad("slow", named("net-slow", map[string]any{
		"type": "slow", "log": log, "hold": n.at("hold"), "sleep": map[string]any{"ADD": "1h"},
	}), "")
	conf := n.conf
	n.conf = maps.Clone(conf)
	n.conf["timeout"] = "1h"
	cmd := n.command(context.Background(), "ADD", n.persistentPod("slow", "slow")) // it outlives the test
	n.conf = conf
	must(n.t, cmd.Start())
	waitFor(n.t, "the delegate's call", func() bool {
		_, err := os.Stat(log)
		return err == nil
	})
}

// newSandbox creates another sandbox for a pod, as the kubelet does after a reboot.
func (n *node) newSandbox(name string, attempt int) pod {
	n.t.Helper()
	return pod{name: name, sandbox: fmt.Sprintf("sandbox-%s-%d", name, attempt), netns: kerneltest.RemovableNetns(n.t)}
}

// staleRecords returns the records from the first boot. A sweep that times out leaves one record to a background
// process. staleRecords waits for it, or the next call would seem to have removed that record.
func (n *node) staleRecords() []string {
	n.t.Helper()
	waitFor(n.t, "the background cleanups to end", func() bool { return !cleanupRuns() })

	return slices.DeleteFunc(n.records(), func(s string) bool { return strings.Count(s, "-") > 1 })
}

// cleanupRuns reports whether the VM has a process "weft-cni finish".
func cleanupRuns() bool {
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	return slices.ContainsFunc(paths, func(path string) bool {
		args, _ := os.ReadFile(path) // the process may have ended
		return strings.HasPrefix(string(args), "weft-cni\x00finish\x00")
	})
}

func afterReboot(t *testing.T) {
	n := sweptNode(t)
	taken := n.leases()["net-few"]
	if len(n.staleRecords()) != held || len(taken) != held {
		t.Fatalf("the disk has the records %v and the addresses %v", n.records(), taken)
	}
	// Stale records hold all addresses. The first call fails, but its sweep frees some for later
	// calls.
	n.wantError("ADD", n.newSandbox("p0", 1), "no IP addresses available")
	// Check only the upper bound. On a busy emulator the sweep can time out without any progress.
	if left := len(n.staleRecords()); left < held-failedSweepBound {
		t.Errorf("one call left %d of %d stale records; it may remove at most %d", left, held, failedSweepBound)
	}
	live, links := n.restartPods(t)
	if left := n.staleRecords(); len(left) > 0 {
		t.Fatalf("leftover stale records: %v", left)
	}
	if diff := cmp.Diff(taken, n.leases()["net-few"]); diff != "" {
		t.Errorf("leases (-before reboot +after):\n%s", diff)
	}

	// A late DEL of an old sandbox and a GC must not affect live pods.
	n.ok("DEL", pod{name: "p0", sandbox: "sandbox-p0", netns: "/run/netns/swept-p0"})
	n.ok("GC", pod{name: "any"}, live...)
	for i, p := range live {
		unchanged(t, p, links[i])
		must(t, n.strictCheck(p))
	}
	for _, p := range live {
		n.ok("DEL", p)
	}
	n.wantClean(live...)
}

// restartPods retries each pod with a new sandbox until it gets an address. It returns the pods and
// their links after ADD.
func (n *node) restartPods(t *testing.T) (live []pod, links []map[string]kernel.Link) {
	t.Helper()
	attempt := 1
	waitFor(t, "all pods to start and all stale records to be removed", func() bool {
		attempt++
		before := len(n.staleRecords())
		i := min(len(live), held-1)
		p := n.newSandbox(fmt.Sprintf("p%d", i), attempt)
		if len(live) == held {
			p = live[i] // a repeated ADD also sweeps
		}
		_, err := n.call("ADD", p)
		switch {
		case err != nil && !strings.Contains(err.Error(), "no IP addresses available"):
			t.Fatal(err)
		case err == nil && len(live) < held:
			live = append(live, p)
			links = append(links, p.links(t))
		}

		bound := sweepBound
		if err != nil {
			bound = failedSweepBound
		}
		if after := len(n.staleRecords()); before-after > bound {
			t.Errorf("one call removed %d records, want at most %d", before-after, bound)
		}
		return len(live) == held && len(n.staleRecords()) == 0
	})
	return live, links
}

// unchanged compares a pod's links with an earlier snapshot.
func unchanged(t *testing.T, p pod, before map[string]kernel.Link) {
	t.Helper()
	// Carrier and link-local addresses appear asynchronously.
	ignore := cmp.Options{cmpopts.IgnoreFields(kernel.Link{}, "Running", "Addrs")}
	now := p.links(t)
	if diff := cmp.Diff(before, now, ignore); diff != "" {
		t.Errorf("pod %s (-before +after):\n%s", p.name, diff)
	}
	for name := range before {
		if name != "lo" && address(t, p, name) != before[name].Addrs[0] {
			t.Errorf("%s of pod %s has %v, had %v", name, p.name, now[name].Addrs, before[name].Addrs)
		}
	}
}

func collectAfterReboot(t *testing.T) {
	n := collectedNode(t)
	if dead := n.staleRecords(); len(dead) != collectedHeld+2 {
		t.Fatalf("the disk has the records %v", dead)
	}
	// host-device's DEL fails until the VF exists again. That record stays, but its address is
	// released.
	n.wantError("GC", pod{name: "all"}, "default/vf")
	if left := n.records(); !slices.Equal(left, []string{"sandbox-vf"}) || len(n.leases()) > 0 {
		t.Errorf("left: records %v, addresses %v", left, n.leases())
	}
	c := openNICs(t, 1)
	n.ok("GC", pod{name: "all"})
	// The failed sweep left a marker that outlives the record. Later calls remove it.
	waitFor(t, "stale sweep markers to be removed", func() bool {
		n.ok("DEL", pod{name: "unknown", sandbox: "sandbox-unknown"})
		left, err := filepath.Glob(n.at("state/sweep/*"))
		must(t, err)
		return len(left) == 0
	})
	n.wantClean()
	if left, err := filepath.Glob(n.at("hold/*")); err != nil || len(left) > 0 {
		t.Errorf("the delegate of the interrupted ADD holds %v, %v", left, err)
	}
	log, err := os.ReadFile(n.at("slow.jsonl"))
	must(t, err)
	if !strings.Contains(string(log), `"command":"DEL"`) {
		t.Errorf("the delegate of the interrupted ADD received no DEL:\n%s", log)
	}

	before := c.snapshot()
	pods := []pod{n.newSandbox("p0", 1), n.newSandbox("vf", 1)}
	for i, network := range []string{"few", "vf"} {
		n.ok("ADD", pods[i])
		n.wantStatus(pods[i], "net1", "default/"+network)
	}
	for _, p := range pods {
		n.ok("DEL", p)
	}
	n.wantClean(pods...)
	c.unchanged(before)
}
