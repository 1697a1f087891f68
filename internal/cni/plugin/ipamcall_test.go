// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam"
)

// aroundIPAM makes the plugins run shell commands before and after the ADD of weft-ipam. They can call inPod.
func (s *segmentFixture) aroundIPAM(before, after string) {
	s.t.Helper()
	installed := filepath.Join(s.conf["binDir"].(string), ipam.Type)
	program := filepath.Join(s.t.TempDir(), ipam.Type)
	require.NoError(s.t, os.Rename(installed, program))

	script := fmt.Sprintf(`#!/bin/sh
[ $CNI_COMMAND = ADD ] || exec %[1]q
export PATH=%[2]q
cd %[3]q
inPod() { nsenter --net=$CNI_NETNS "$@"; }
%[4]s
%[1]q || exit
%[5]s
`, program, os.Getenv("PATH"), s.dir, before, after)
	require.NoError(s.t, os.WriteFile(installed, []byte(script), 0o755))
}

func TestOnlyALoneIPv4MacvlanStaysUpAfterTheCheck(t *testing.T) {
	leasing := func(plugin, keys string) string {
		return `{` + plugin + `,"ipam":{"type":"weft-ipam","range":"10.2.0.16/28"` + keys + `}}`
	}
	for name, c := range map[string]struct {
		plugins  string
		announce bool
		up       bool
	}{
		"a lone IPv4 macvlan":       {leasing(macvlanOnLAN, `,"routes":[{"dst":"10.9.0.0/16"}]`), true, true},
		"only the plugin announces": {leasing(macvlanOnLAN, ""), false, false},
		"a chained plugin":          {leasing(macvlanOnLAN, "") + `,{"type":"tuning","dataDir":"DIR"}`, true, false},
		"an IPv6 address":           {leasing(macvlanOnLAN, `,"addresses":[{"address":"fd02::7/64"}]`), true, false},
		"an IPv6 route":             {leasing(macvlanOnLAN, `,"routes":[{"dst":"fd09::/64","gw":"fe80::1"}]`), true, false},
		"a bridge":                  {leasing(bridgeOnLAN, ""), true, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSegment(t)
			s.conf["announceAddresses"] = c.announce
			s.agent.Network("neta", `{"cniVersion":"1.0.0","name":"neta","plugins":[`+strings.ReplaceAll(c.plugins, "DIR", t.TempDir())+`]}`)
			s.agent.Ask("neta")
			s.aroundIPAM("", "inPod ip link show up >links")

			s.ok("ADD")

			assert.Equal(t, c.up, strings.Contains(s.read(filepath.Join(s.dir, "links")), "net1"), "whether the link was up")
			s.ok("DEL")
		})
	}
}

func TestPacketSocketOutlivesTheIPAMCallButNotTheAdd(t *testing.T) {
	const countSockets = "inPod tail -n +2 /proc/net/packet | wc -l >sockets"
	for name, c := range map[string]struct {
		keys, before, after, sockets string
	}{
		"the default check":                 {"", "", "", "1"},
		"the thorough check":                {`,"probe":true`, "", "", "1"},
		"the plugin closes its descriptors": {"", "exec 3>&- 4>&- 5>&-", "", "0"},
		// The process keeps only the socket, and ends with the test's directory.
		"the plugin keeps the descriptor": {"", "", `setsid -f sh -c 'while [ -e sockets ]; do sleep .1; done' <&- >&- 2>&- 3>&- 4>&-`, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSegment(t)
			s.agent.Network("neta", `{"cniVersion":"1.0.0","name":"neta",`+macvlanOnLAN+`,"ipam":{"type":"weft-ipam","range":"10.2.0.16/28"`+c.keys+`}}`)
			s.agent.Ask("neta")
			s.aroundIPAM(c.before, countSockets+"\n"+c.after)

			s.ok("ADD")

			assert.Equal(t, c.sockets+"\n", s.read(filepath.Join(s.dir, "sockets")), "packet sockets after the IPAM call")
			eventually.True(t, "the packet socket to be closed", func() bool {
				return s.sh(s.ns, "tail -n +2 /proc/net/packet") == ""
			})
			s.ok("DEL")
		})
	}
}

func TestCheckFindsAHostIfThePluginClosesItsDescriptors(t *testing.T) {
	s := newSegment(t)
	s.leasing("neta", "10.2.0.0/24")
	s.agent.Ask("neta")
	s.aroundIPAM("exec 3>&- 4>&- 5>&-", "")

	s.ok("ADD")

	s.wantAddresses("10.2.0.2/24")
	s.ok("DEL")
}
