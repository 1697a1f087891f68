// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/test/crash/ptrace"
)

// useLeases switches the secondary networks of a fixture with an agent to weft-ipam.
func (f *fixture) useLeases(t *testing.T, attached func() []string) {
	t.Helper()
	f.attached = attached
	f.conf["binDir"] = f.plug.agent.EnableIPAM(t, f.at("state"), f.weft)
	for i, conf := range f.confs[1:] {
		conf["ipam"] = map[string]any{"type": "weft-ipam", "range": fmt.Sprintf("10.%d.0.0/24", 78+i)}
	}
	f.announce(t)
}

// leasesHeld lets the agent release what it can, and checks that each interface still has one lease.
func (f *fixture) leasesHeld(t *testing.T) {
	t.Helper()
	if f.attached == nil {
		return
	}
	leased := f.plug.agent.Leased(t)
	if len(slices.Compact(slices.Clone(leased))) < len(leased) {
		t.Errorf("an interface has two leases: %v", leased)
	}
	for _, ifName := range f.attached() {
		if !slices.Contains(leased, ifName) {
			t.Errorf("interface %s exists, but only %v have leases", ifName, leased)
		}
	}
}

func (f *fixture) noLease(t *testing.T) {
	t.Helper()
	if f.attached == nil {
		return
	}
	if left := f.plug.agent.Leased(t); len(left) > 0 {
		t.Errorf("left: leases of %v", left)
	}
}

// leasing is like plugged, with leased addresses. If extra is set, ADD is expected to fail.
func leasing(before, after string, extra map[string]map[string]any) func(t *testing.T, tl tools) *fixture {
	return func(t *testing.T, tl tools) *fixture {
		t.Helper()
		f := plugged(before, after, extra)(t, tl)
		f.failing = extra != nil
		f.useLeases(t, func() (ifNames []string) {
			for _, file := range files(t, f.at("hold")) {
				if ifName := strings.Split(file, "-")[1]; ifName != "eth0" {
					ifNames = append(ifNames, ifName)
				}
			}
			return ifNames
		})
		return f
	}
}

func TestCrashWithLeases(t *testing.T) {
	const two, other = "neta@a,netb@b", "neta@b,neta@a"
	healthy := leasing(two, other, nil)
	broken := leasing(two, two, map[string]map[string]any{netbPlugin: {"fail": map[string]any{"ADD": map[string]any{"code": 11}}}})
	runScenarios(t, newTools(t), []scenario{
		{name: "ADD then DEL", setup: healthy, kill: "ADD", after: []string{"DEL"}, killEvery: 3},
		{name: "ADD then ADD and GC", setup: healthy, kill: "ADD", after: []string{"ADD", "GC"}, killEvery: 10},
		{name: "rollback then DEL", setup: broken, kill: "ADD", after: []string{"DEL"}, killEvery: 10, from: secondHalf},
		{name: "DEL then DEL", setup: healthy, before: []string{"ADD"}, kill: "DEL", after: []string{"DEL"}, killEvery: 8},
		{name: "exchange then apply", setup: healthy, before: []string{"ADD", editAnnotation}, kill: applied, after: []string{applied, "DEL"}, killEvery: 6},
	}, minKills(80))
}

// A token that is not on disk never reaches the agent.
func TestNoLeaseBeforeSync(t *testing.T) {
	f := leasing("neta@a", "", nil)(t, newTools(t))
	a := f.kill(t, "ADD", ptrace.Command{Fail: func(c ptrace.Call) syscall.Errno {
		if c.Name == "fsync" && strings.HasSuffix(c.Path, ".jsonl") {
			return syscall.EIO
		}
		return 0
	}})
	if n := f.plug.agent.Allocated(); n > 0 || !strings.Contains(a.stdout, "sync record") {
		t.Errorf("%d addresses were leased for %s", n, a)
	}
	f.nothingLeft(t)
}
