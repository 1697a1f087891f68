// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"net/netip"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/filter"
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
