// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

func TestRulesAreWrittenOnlyIfTheyDiffer(t *testing.T) {
	ns := kerneltest.Netns(t)
	s := &recordwatch.Sandbox{Sandbox: &record.Sandbox{}}
	written := &table{}
	s.Body.Sandbox.Netns = ns.Path()
	writes := func(peer string, round int64) bool {
		t.Helper()
		peers := filter.Ranges{filter.RangeOf(netip.MustParsePrefix(peer))}
		before, _ := ns.FilterGeneration()
		require.NoError(t, written.write(s, []filter.Link{{Name: "net1", Sides: [2]filter.Side{{Isolated: true, Allow: []filter.Allow{{Peers: peers}}}}}}, round))
		after, _ := ns.FilterGeneration()
		return after != before
	}
	assert.True(t, writes("10.0.0.1/32", 0), "the first rules")
	assert.False(t, writes("10.0.0.1/32", 0), "the same rules")
	assert.False(t, writes("10.0.0.1/32", 1), "the same rules in the next round")
	assert.True(t, writes("10.0.0.2/32", 1), "another peer")
	_, err := ns.SetFilters(nil)
	require.NoError(t, err)
	assert.True(t, writes("10.0.0.2/32", 2), "want the rules back in the round after the pod has removed them")

	s.Body.NetnsID = "4:1"
	assert.Error(t, written.write(s, []filter.Link{{Name: "net2"}}, 2), "want an error for a path that another namespace has taken")
}

func TestDetoursAreAddedToIntactRules(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("nft is not installed")
	}
	nft := func(ns *kernel.Netns, args ...string) string {
		out, err := exec.CommandContext(t.Context(), "nsenter", append([]string{"--net=" + ns.Path(), "nft"}, args...)...).Output()
		require.NoError(t, err)
		return string(out)
	}
	link := func(peer string, addresses ...netip.Addr) filter.Link {
		peers := filter.Ranges{filter.RangeOf(netip.MustParsePrefix(peer))}
		l := filter.Link{Name: "net1", Sides: [2]filter.Side{{Isolated: true, Allow: []filter.Allow{{Peers: peers}}}}}
		l.CloseDetours([]filter.PodLink{{Name: "eth0", Ungoverned: true}, {Name: "net1", Addresses: addresses}})
		return l
	}
	const peer = "10.0.0.1/32"
	want := []filter.Link{link(peer, netip.MustParseAddr("10.0.0.2"))}
	fresh := kerneltest.Netns(t)
	_, err := fresh.SetFilters(want)
	require.NoError(t, err)
	setHandle := regexp.MustCompile(`set peers1 { # handle \d+`)

	for name, c := range map[string]struct {
		first      filter.Link
		change     string // by the pod
		keepsPeers bool
	}{
		"the first address":          {first: link(peer), keepsPeers: true},
		"another address":            {first: link(peer, netip.MustParseAddr("10.0.0.3"))},
		"another peer":               {first: link("10.0.0.9/32")},
		"the pod has changed a rule": {first: link(peer), change: "flush chain inet weft-policy in"},
	} {
		t.Run(name, func(t *testing.T) {
			ns := kerneltest.Netns(t)
			s := &recordwatch.Sandbox{Sandbox: &record.Sandbox{}}
			s.Body.Sandbox.Netns = ns.Path()
			written := &table{}
			require.NoError(t, written.write(s, []filter.Link{c.first}, 0))
			before := setHandle.FindString(nft(ns, "--handle", "list", "ruleset"))
			if c.change != "" {
				nft(ns, c.change)
			}

			require.NoError(t, written.write(s, want, 0))

			assert.ElementsMatch(t, strings.Fields(nft(fresh, "list", "ruleset")), strings.Fields(nft(ns, "list", "ruleset")))
			assert.Equal(t, c.keepsPeers, before == setHandle.FindString(nft(ns, "--handle", "list", "ruleset")), "the set of peers is the same object")
			assert.True(t, written.isIntact(ns))
		})
	}
}
