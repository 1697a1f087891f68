// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
)

// migrationTarget attaches net1 to a migration's target pod.
func migrationTarget(t *testing.T) *segmentFixture {
	t.Helper()
	s := newSegment(t)
	s.reusedNetwork()
	s.agent.Migrate(true)
	s.agent.Ask("neta@net1")
	s.ok("ADD")
	return s
}

// answers reports whether a kernel resets a TCP connection to a closed port of address.
func answers(from *kernel.Netns, address string) bool {
	out, _ := exec.Command("nsenter", "--net="+from.Path(), "timeout", "1", "bash", "-c", "exec 3<>/dev/tcp/"+address+"/9").CombinedOutput()
	return strings.Contains(string(out), "refused")
}

func TestMigrationTargetIsSilentUntilTheVMArrives(t *testing.T) {
	s := migrationTarget(t)
	s.ip(s.other, "address flush dev eth0 scope link")
	for _, address := range []string{"10.2.0.7", "fd02::7"} {
		for _, entry := range []string{"nud none", "nud permanent lladdr " + podMAC} { // resolution, then a packet that needs none
			s.ip(s.other, "neighbour replace "+address+" dev eth0 "+entry)
			if answers(s.other, address) {
				t.Errorf("the target pod answered for %s", address)
			}
		}
		s.ip(s.other, "neighbour replace "+address+" dev eth0 nud stale lladdr "+oldMAC)
	}
	if fdb, _ := exec.Command("bridge", "fdb", "show", "br", "lan").Output(); strings.Contains(string(fdb), podMAC) || !strings.Contains(string(fdb), otherMAC) {
		t.Errorf("want the bridge to know %s and not the VM's MAC, got\n%s", otherMAC, fdb)
	}
	if got := s.ip(s.ns, "address show net1"); !strings.Contains(got, "10.2.0.7/24") {
		t.Errorf("want the address on the link, where KubeVirt reads it, got\n%s", got)
	}
	eventually.True(t, "the primary network to work", func() bool { return answers(s.ns, "10.1.0.1") })

	s.agent.Migrate(false) // the link keeps its name, as with passt
	s.wantAnnounced()
	for _, address := range []string{"10.2.0.7", "fd02::7"} {
		eventually.True(t, "an answer for "+address, func() bool { return answers(s.other, address) })
	}
	eventually.True(t, "the waiting process to end", func() bool { return !s.waiting() })
	s.ok("DEL")
	s.wantGone()
}

func TestRenamingEndsSilence(t *testing.T) {
	s := migrationTarget(t)
	s.ip(s.ns, "link set net1 down", "link set net1 name net1-nic up")
	eventually.True(t, "an answer", func() bool {
		s.ip(s.other, "neighbour flush dev eth0")
		return answers(s.other, "10.2.0.7")
	})
	eventually.True(t, "the waiting process to end", func() bool { return !s.waiting() })
	s.ok("DEL")
}

func TestCancelledMigrationLeavesNoProcess(t *testing.T) {
	s := migrationTarget(t)
	eventually.True(t, "a process to wait for the VM", s.waiting)
	s.ok("DEL")
	s.wantGone()
	eventually.True(t, "the waiting process to end", func() bool { return !s.waiting() })
}

func TestInterfacePluggedIntoFormerTargetIsNotSilent(t *testing.T) {
	s := migrationTarget(t)
	s.hotPlug(s.agent, "", 0)
	s.hotPlug(s.agent, "neta@net1", 0)
	s.wantAnnounced()
	s.ok("DEL")
}

func TestTargetThatCannotBeSilencedStartsWithWarning(t *testing.T) {
	f, a := newPlugged(t, "neta", nil) // its namespace is a plain file
	f.ok("DEL")
	a.Migrate(true)
	f.warns("interface net1: this migration's target pod may interrupt the VM's connections", "ADD")
	f.ok("DEL")
}
