// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/host/journal"
)

const (
	asksAddress = `[{"name":"neta","ips":["10.2.0.50/24"]}]`
	// This IPAM accepts the capability ips, and gives every pod the same other address.
	ignoresRequest = bridgeOnLAN + `,"capabilities":{"ips":true},"ipam":{"type":"stubborn"}`
)

// newRequest returns a segment on which the pod requests an address from a network with these plugins.
func newRequest(t *testing.T, plugins string) *segmentFixture {
	t.Helper()
	s := newSegment(t)
	s.path += ":" + s.conf["binDir"].(string)
	s.script("stubborn", `[ $CNI_COMMAND != ADD ] || echo '{"cniVersion":"1.0.0","ips":[{"address":"10.2.0.9/24"}]}'`)
	s.script("mute", `[ $CNI_COMMAND != ADD ] || echo '{"cniVersion":"1.0.0"}'`)
	s.agent.Network("neta", fmt.Sprintf(`{"cniVersion":"1.0.0","name":"neta","plugins":[{%s}]}`, plugins))
	s.agent.Ask(asksAddress)
	return s
}

func TestPodDoesNotStartWithoutItsRequestedAddress(t *testing.T) {
	for name, c := range map[string]struct{ plugins, words string }{
		"no IPAM":                     {bridgeOnLAN, "default/neta has no ipam"},
		"no IPAM, but the capability": {bridgeOnLAN + `,"capabilities":{"ips":true}`, "default/neta has no ipam"},
		"an IPAM that ignores it":     {ignoresRequest, "ignored the request for 10.2.0.50"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRequest(t, c.plugins)

			s.wantError("ADD", cnierr.Config, c.words)

			s.wantGone()
		})
	}
}

func TestPodStartsIfItsRequestIsMetOrCannotBeChecked(t *testing.T) {
	const static = bridgeOnLAN + `,"capabilities":{"ips":true},"ipam":{"type":"static"}`
	for name, plugins := range map[string]string{
		"granted":                          static,
		"a later plugin prints no address": static + `},{"type":"mute"`,
		"a device without a link":          `"type":"mute","capabilities":{"ips":true}`,
	} {
		t.Run(name, func(t *testing.T) {
			s := newRequest(t, plugins)

			a := s.run("ADD")

			assert.Zero(t, a.status, a.stdout)
			s.ok("DEL")
		})
	}
}

// The VM already runs without the address.
func TestMigrationTargetStartsWithoutTheRequestedAddress(t *testing.T) {
	s := newRequest(t, ignoresRequest)
	s.agent.Migrate(true)

	s.ok("ADD")

	s.wantAddresses("10.2.0.9/24")
	s.ok("DEL")
}

// An earlier release has started such a pod.
func TestRepairRestoresALinkWithoutTheRequestedAddress(t *testing.T) {
	s := newRequest(t, `"type":"macvlan","master":"lan","capabilities":{"ips":true},"ipam":{"type":"static"}`)
	s.ok("ADD")
	s.rewrite("cid1-eth0", func(st *journal.State) {
		st.Intents[0].Body = bytes.ReplaceAll(st.Intents[0].Body, []byte("10.2.0.50"), []byte("10.2.0.77"))
	})
	lost := s.lost("net1")
	s.ip(s.ns, "link del net1")

	s.repair(lost, apply.Done, "")

	s.wantAddresses("10.2.0.50/24")
	s.ok("DEL")
}

func TestHotPlugFailsWithoutTheRequestedAddress(t *testing.T) {
	s := newRequest(t, ignoresRequest)
	s.agent.Ask("")
	s.ok("ADD")

	s.hotPlug(s.agent, asksAddress, 1)

	_, exists := s.link("net1")
	assert.False(t, exists)
	s.ok("DEL")
}
