// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/planner/plannertest"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

const (
	podMAC   = "02:00:00:00:00:01"
	otherMAC = "02:00:00:00:00:02"
	oldMAC   = "02:00:00:00:00:99"
)

// segmentFixture has an agent, and the bridge lan with another host that has 10.2.0.1 and fd02::1.
type segmentFixture struct {
	*realFixture
	agent *plannertest.Agent
	other *kernel.Netns
}

func newSegment(t *testing.T) *segmentFixture {
	t.Helper()
	s := &segmentFixture{realFixture: newReal(t), other: kerneltest.Netns(t)}
	s.agent = s.startIPAM("")
	s.agent.ReleaseEarly(true)
	t.Cleanup(func() { _, _ = s.host.RemoveLink("otherport"), s.host.RemoveLink("lan") })
	if err := s.host.AddVeth("otherport", s.other, "eth0"); err != nil {
		t.Fatal(err)
	}
	// Without a MAC of its own, a bridge takes that of a new port and forgets its neighbours.
	s.ip(s.host, "link add lan address 02:00:00:00:00:aa up type bridge", "link set otherport master lan up")
	s.ip(s.other, "link set eth0 address "+otherMAC+" up", "address add 10.2.0.1/24 dev eth0", "address add fd02::1/64 dev eth0 nodad")
	eventually.True(t, "the other host's link to forward", func() bool { return s.other.Announce("eth0") == nil })
	return s
}

// ip runs commands of ip(8) in a namespace and returns their output.
func (s *segmentFixture) ip(ns *kernel.Netns, commands ...string) string {
	s.t.Helper()
	cmd := exec.Command("nsenter", "--net="+ns.Path(), "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("ip %q: %v: %s", commands, err, out)
	}
	return string(out)
}

// reusedNetwork defines neta with static addresses that the other host knows under an old MAC. The
// network's last plugin changes the pod's MAC, so the bridge plugin's own announcement is wrong.
func (s *segmentFixture) reusedNetwork(chained ...string) {
	s.t.Helper()
	s.ip(s.other, "neighbour replace 10.2.0.7 dev eth0 nud stale lladdr "+oldMAC, "neighbour replace fd02::7 dev eth0 nud stale lladdr "+oldMAC)
	s.agent.Network("neta", fmt.Sprintf(`{"cniVersion":"1.0.0","name":"neta","plugins":[
		{"type":"bridge","bridge":"lan","ipam":{"type":"static","addresses":[{"address":"10.2.0.7/24"},{"address":"fd02::7/64"}]}},
		{"type":"tuning","dataDir":%q,"sysctl":{"net.ipv4.conf.IFNAME.arp_notify":"0","net.ipv6.conf.IFNAME.ndisc_notify":"0"}},
		{"type":"tuning","dataDir":%q,"mac":%q}%s]}`, s.t.TempDir(), s.t.TempDir(), podMAC, strings.Join(chained, "")))
}

// announced counts the pod's addresses that the other host knows under the pod's MAC.
func (s *segmentFixture) announced() int {
	s.t.Helper()
	return strings.Count(s.ip(s.other, "neighbour show 10.2.0.7", "neighbour show fd02::7"), podMAC)
}

func (s *segmentFixture) wantAnnounced() {
	s.t.Helper()
	eventually.True(s.t, "the other host to learn the new MAC for both addresses", func() bool { return s.announced() == 2 })
}

// waiting reports whether a detached process waits to announce the pod's addresses.
func (s *segmentFixture) waiting() bool { return s.waiters() > 0 }

func (s *segmentFixture) waiters() (n int) {
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		if b, _ := os.ReadFile(path); strings.Contains(string(b), "\x00"+s.netns+"\x00") {
			n++
		}
	}
	return n
}

func TestAddAnnouncesReusedAddresses(t *testing.T) {
	s := newSegment(t)
	s.reusedNetwork()
	s.agent.Ask("neta")
	s.ok("ADD")
	s.wantAnnounced()
	s.ok("DEL")
	s.wantGone()
}

func TestAnnouncementsCanBeTurnedOff(t *testing.T) {
	s := newSegment(t)
	s.conf["announceAddresses"] = false
	s.reusedNetwork()
	s.agent.Ask("neta")
	s.ok("ADD")
	if n := s.announced(); n > 0 || s.waiting() {
		t.Errorf("%d addresses were announced, and a process waits to announce: %t; want neither", n, s.waiting())
	}
	s.ok("DEL")
}

func TestPlugAnnouncesReusedAddresses(t *testing.T) {
	s := newSegment(t)
	s.reusedNetwork()
	s.ok("ADD")
	s.agent.Ask("neta")
	if got := s.wantOutcome(s.applyCommand(apply.Plug), apply.Done); len(got.Attached) != 1 {
		t.Fatalf("got %+v, want one attachment", got)
	}
	s.wantAnnounced()
	s.ok("DEL")
}

// Linux answers ARP on any interface, so the other host may know neta's address under netb's MAC.
func TestUnplugAnnouncesRemainingAddresses(t *testing.T) {
	s := newSegment(t)
	s.reusedNetwork()
	s.agent.Network("netb", `{"cniVersion":"1.0.0","name":"netb","type":"bridge","bridge":"lan","ipam":{"type":"static","addresses":[{"address":"10.3.0.7/24"}]}}`)
	s.agent.Ask("neta,netb")
	s.ok("ADD")
	s.wantAnnounced()
	pod, err := kernel.OpenNetns(s.netns)
	if err != nil {
		t.Fatal(err)
	}
	defer pod.Close()
	s.ip(pod, "neighbour flush dev net1 nud all") // ends the repeats of ADD's announcement
	s.ip(s.other, "neighbour replace 10.2.0.7 dev eth0 nud stale lladdr "+oldMAC)
	s.agent.Ask("neta")
	if got := s.wantOutcome(s.applyCommand(apply.Plug), apply.Done); len(got.Detached) != 1 {
		t.Fatalf("got %+v, want one detached network", got)
	}
	s.wantAnnounced()
	s.ok("DEL")
}

// blockedPort runs an ADD that leaves the pod's bridge port as spanning tree does at first.
func blockedPort(t *testing.T) (s *segmentFixture, port string) {
	t.Helper()
	s = newSegment(t)
	dir := t.TempDir()
	s.path += ":" + dir
	const script = `#!/bin/sh
conf=$(cat)
[ "$CNI_COMMAND" = ADD ] || exit 0
ip link set "$(ip -br link show master lan | grep -o '^veth[^@]*')" type bridge_slave state 1 && echo "$conf" | jq .prevResult`
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("jq is not installed")
	}
	if err := os.WriteFile(filepath.Join(dir, "block"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	s.reusedNetwork(`,{"type":"block"}`)
	s.agent.Ask("neta")
	s.ok("ADD")
	var result struct{ Interfaces []struct{ Name string } }
	if err := json.Unmarshal(s.decoded().Attachments[1].Result, &result); err != nil {
		t.Fatal(err)
	}
	return s, result.Interfaces[1].Name
}

func TestAnnouncementWaitsForPortWithoutDelayingAdd(t *testing.T) {
	s, port := blockedPort(t)
	if got := s.announced(); got != 0 {
		t.Fatalf("%d announcements passed a blocked port", got)
	}
	s.ip(s.host, "link set "+port+" type bridge_slave state 3")
	s.wantAnnounced()
	eventually.True(t, "the waiting process to end", func() bool { return !s.waiting() })
	s.ok("DEL")
}

func TestDelEndsWaitingAnnouncement(t *testing.T) {
	s, _ := blockedPort(t)
	eventually.True(t, "a process to wait for the port", s.waiting)
	s.ok("DEL")
	s.wantGone()
	eventually.True(t, "the waiting process to end", func() bool { return !s.waiting() })
}
