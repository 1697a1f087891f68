// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
)

const (
	// announcer is the name under which the test binary is a plugin.
	announcer = "ovs"

	leasedIPAM = `{"type":"weft-ipam","ipRanges":[{"range":"10.2.0.7-10.2.0.7/24"},{"range":"fd02::7-fd02::7/64"}]}`
	staticIPAM = `{"type":"static","addresses":[{"address":"10.2.0.7/24"},{"address":"fd02::7/64"}]}`
)

// runAnnouncer runs the bridge plugin, and then sends ARP and neighbour discovery through a packet socket.
func runAnnouncer() (status int) {
	bridge, err := delegate.Find("bridge", os.Getenv("CNI_PATH"))
	if err == nil {
		err = (&exec.Cmd{Path: bridge, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}).Run()
	}
	if err == nil && os.Getenv("CNI_COMMAND") == "ADD" {
		var ns *kernel.Netns
		if ns, err = kernel.OpenNetns(os.Getenv("CNI_NETNS")); err == nil {
			_, err = ns.Probe(context.Background(), os.Getenv("CNI_IFNAME"), []netip.Addr{netip.MustParseAddr("10.2.0.1"), netip.MustParseAddr("fd02::1")})
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func (s *segmentFixture) network(plugin, ipam string) {
	s.agent.Network("neta", fmt.Sprintf(`{"cniVersion":"1.0.0","name":"neta","type":%q,"bridge":"lan","hairpinMode":true,"ipam":%s}`, plugin, ipam))
}

func (s *segmentFixture) wantAnswers() {
	s.t.Helper()
	for _, address := range []string{"10.2.0.7", "fd02::7"} {
		eventually.True(s.t, "an answer for "+address, func() bool { return answers(s.other, address) })
	}
}

func TestTargetIsSilentAlthoughItsPluginAnnounces(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		ipam   string
		target bool
	}{"leased": {leasedIPAM, true}, "static": {staticIPAM, true}, "no target": {staticIPAM, false}} {
		t.Run(name, func(t *testing.T) {
			s := newSegment(t)
			dir := t.TempDir()
			if err := os.Symlink(self, filepath.Join(dir, announcer)); err != nil {
				t.Fatal(err)
			}
			s.path += ":" + dir
			s.network(announcer, c.ipam)
			s.agent.Migrate(c.target)
			s.agent.Ask(`[{"name":"neta","mac":"` + podMAC + `"}]`)
			s.ok("ADD")
			if fdb, _ := exec.Command("bridge", "fdb", "show", "br", "lan").Output(); strings.Contains(string(fdb), podMAC) == c.target {
				t.Errorf("want the bridge to learn %s only from a pod that is no target, got\n%s", podMAC, fdb)
			}
			s.agent.Migrate(false)
			s.wantAnswers()
			s.ok("DEL")
			s.wantGone()
		})
	}
}

// takeAddresses makes the other host announce the pod's addresses, as the target of a migration does.
func (s *segmentFixture) takeAddresses() {
	s.t.Helper()
	s.ip(s.other, "address add 10.2.0.7/32 dev eth0", "address add fd02::7/128 dev eth0 nodad")
	if err := s.other.Announce("eth0"); err != nil {
		s.t.Fatal(err)
	}
	s.ip(s.other, "neighbour flush dev eth0 nud all", "address delete 10.2.0.7/32 dev eth0", "address delete fd02::7/128 dev eth0")
}

func TestSourceStopsAnsweringOnceTargetAnnounces(t *testing.T) {
	s := newSegment(t)
	s.network("bridge", leasedIPAM)
	s.agent.Launch("default/neta")
	s.agent.Migrate(true)
	s.ok("ADD")
	s.takeAddresses() // heard before the VM arrives, so it must be forgotten
	s.agent.Migrate(false)
	s.wantAnswers() // although the hairpin port returns the pod's own announcements
	eventually.True(t, "the pod to stop answering", func() bool {
		s.takeAddresses()
		return !answers(s.other, "10.2.0.7") && !answers(s.other, "fd02::7")
	})
	s.ok("DEL")
}

func TestFirstLauncherYieldsButOrdinaryPodDoesNot(t *testing.T) {
	for _, launcher := range []bool{false, true} {
		t.Run(fmt.Sprint(launcher), func(t *testing.T) {
			s := newSegment(t)
			s.network("bridge", leasedIPAM)
			s.agent.Report(map[string]string{plan.DefaultNetworkAnnotation: "default/neta"})
			if launcher {
				s.agent.Launch("default/neta")
			}
			s.ok("ADD")
			s.wantAnswers()
			eventually.True(t, "only a launcher to stop answering", func() bool {
				s.takeAddresses()
				return answers(s.other, "10.2.0.7") != launcher && answers(s.other, "fd02::7") != launcher
			})
			s.ok("DEL")
		})
	}
}

func TestOneProcessWaitsForAllInterfaces(t *testing.T) {
	for _, target := range []bool{false, true} {
		t.Run(fmt.Sprint("target=", target), func(t *testing.T) {
			s := newSegment(t)
			s.ip(s.host, "link add uplink up type veth peer farend") // without carrier
			t.Cleanup(func() { _ = s.host.RemoveLink("uplink") })
			for i := range 3 {
				s.agent.Network(fmt.Sprint("n", i), fmt.Sprintf(`{"cniVersion":"1.0.0","name":"n%d","type":"macvlan","master":"uplink",
					"ipam":{"type":"static","addresses":[{"address":"10.2.0.1%[1]d/24"}]}}`, i))
				s.ip(s.other, fmt.Sprintf("neighbour replace 10.2.0.1%d dev eth0 nud stale lladdr %s", i, oldMAC))
			}
			s.agent.Migrate(target)
			s.agent.Ask("n0,n1,n2")
			s.ok("ADD")
			eventually.True(t, "exactly one waiting process", func() bool { return s.waiters() == 1 })
			s.ip(s.host, "link set farend master lan", "link set farend up")
			s.agent.Migrate(false)
			eventually.True(t, "all addresses to be announced", func() bool { return !strings.Contains(s.ip(s.other, "neighbour show"), oldMAC) })
			eventually.True(t, "the waiting process to end", func() bool { return !s.waiting() })
			s.ok("DEL")
		})
	}
}
