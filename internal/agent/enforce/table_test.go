// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"net/netip"
	"os"
	"testing"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

func TestRulesAreWrittenOnlyIfTheyDiffer(t *testing.T) {
	ns, s, written := kerneltest.Netns(t), &recordwatch.Sandbox{Sandbox: &record.Sandbox{}}, &table{}
	s.Body.Sandbox.Netns = ns.Path()
	writes := func(peer string, round int64) bool {
		t.Helper()
		peers := filter.Ranges{filter.RangeOf(netip.MustParsePrefix(peer))}
		before, _ := ns.FilterGeneration()
		if err := written.write(s, []filter.Link{{Name: "net1", Sides: [2]filter.Side{{Isolated: true, Allow: []filter.Allow{{Peers: peers}}}}}}, round); err != nil {
			t.Fatal(err)
		}
		after, _ := ns.FilterGeneration()
		return after != before
	}
	if !writes("10.0.0.1/32", 0) || writes("10.0.0.1/32", 0) || writes("10.0.0.1/32", 1) || !writes("10.0.0.2/32", 1) {
		t.Error("want a write for the first rules and for another peer, and none for the same")
	}
	if _, err := ns.SetFilters(nil); err != nil {
		t.Fatal(err)
	}
	if !writes("10.0.0.2/32", 2) {
		t.Error("want the rules back in the round after the pod has removed them")
	}

	s.Body.NetnsID = "4:1"
	if err := written.write(s, []filter.Link{{Name: "net2"}}, 2); err == nil {
		t.Error("want an error for a path that another namespace has taken")
	}
}
