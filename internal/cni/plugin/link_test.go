// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

const vmNetwork = `{"cniVersion":"1.0.0","name":"neta","type":"bridge","bridge":"lan",
	"ipam":{"type":"static","addresses":[{"address":"10.2.0.7/24"},{"address":"fd02::7/64"}]}}`

// bridgeBinding rearranges the link podHASH as KubeVirt does. A tap stands for the dummy, which not every kernel has.
func (s *segmentFixture) bridgeBinding(hash string) {
	s.t.Helper()
	s.ip(s.ns, strings.ReplaceAll(`link add k6t-HASH up type bridge
link set podHASH down
address flush podHASH
link set podHASH name HASH-nic address 02:00:00:00:00:bb master k6t-HASH
link set HASH-nic up
tuntap add podHASH mode tap`, "HASH", hash))
}

// forgetLinks rewrites the record as Weft 0.2.0 wrote it.
func (s *segmentFixture) forgetLinks() {
	s.t.Helper()
	st := s.journaled()
	if err := os.Remove(s.record()); err != nil {
		s.t.Fatal(err)
	}
	store, err := journal.Open(filepath.Dir(s.record()), record.Kind)
	if err != nil {
		s.t.Fatal(err)
	}
	defer store.Close()
	rec, err := store.Acquire(s.t.Context(), st.Intents[0].Key)
	if err != nil {
		s.t.Fatal(err)
	}
	err = rec.Begin(st.Intents[0])
	for _, p := range st.Phases {
		p.Link = nil
		err = errors.Join(err, rec.Append(p))
	}
	if err = errors.Join(err, rec.Close()); err != nil {
		s.t.Fatal(err)
	}
}

func TestUnplugRemovesLinkThatKubeVirtRenamed(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		s := newSegment(t)
		s.agent.Network("neta", vmNetwork)
		s.agent.Ask("neta@podabc")
		s.ok("ADD")
		if !recorded {
			s.forgetLinks()
		}
		for range 2 { // the second time, hot-plug created the link
			s.bridgeBinding("abc")
			s.hotPlug(s.agent, "", 0)
			if links := s.ip(s.ns, "link show"); strings.Contains(links, "abc-nic") || strings.Contains(links, "podabc") {
				t.Fatalf("recorded=%t: want the link and its placeholder removed, got\n%s", recorded, links)
			}
			s.ip(s.ns, "link delete k6t-abc")
			s.hotPlug(s.agent, "neta@podabc", 0)
		}
		s.ok("DEL")
		s.wantGone()
		s.ip(s.host, "link delete otherport", "link delete lan")
	}
}

func TestUnplugKeepsAddressWhileRenamedLinkExists(t *testing.T) {
	s := newSegment(t)
	s.agent.Network("neta", vmNetwork)
	s.agent.Network("netb", strings.NewReplacer("neta", "netb", "10.2.", "10.3.", "fd02", "fd03").Replace(vmNetwork))
	s.ok("ADD")
	s.hotPlug(s.agent, "neta@net1", 0)
	s.hotPlug(s.agent, "neta@net1,netb@net2", 0) // rewrites the record
	s.ip(s.ns, "link set net1 down", "link set net1 name data up", "link add net1 type bridge")
	s.agent.Ask("netb@net2")
	res := s.wantOutcome(s.applyCommand(apply.Plug), apply.Done)
	if want := "renamed the interface to data"; len(res.Failed) != 1 || !strings.Contains(res.Failed[0], want) {
		t.Errorf("got %+v, want one failure with %q", res, want)
	}
	if _, present := s.link("net1"); !present || !s.decoded().Attachments[2].Pending() {
		t.Error("want the pod's own link and the attachment kept")
	}
	s.ip(s.ns, "link delete net1")
	s.hotPlug(s.agent, "netb@net2", 0)
	if _, present := s.link("data"); present {
		t.Error("want the renamed link removed")
	}
	s.ok("DEL")
	s.wantGone()
}

func TestLinkIdentityIsNotFooledByReusedIndex(t *testing.T) {
	s := newSegment(t)
	s.ip(s.ns, "link add one index 50 type veth peer two index 51")
	id, err := s.ns.Identify("one")
	if err != nil {
		t.Fatal(err)
	}
	s.ip(s.ns, "link delete one", "link add one index 50 type veth peer two index 52")
	if name, err := s.ns.NameOf(id); !errors.Is(err, kernel.ErrNoLink) {
		t.Errorf("got %q, %v; want ErrNoLink", name, err)
	}
}
