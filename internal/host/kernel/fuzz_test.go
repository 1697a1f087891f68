// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/kernel"
)

func TestOfDevices(t *testing.T) {
	event := func(lines ...string) []byte { return []byte(strings.Join(lines, "\x00") + "\x00") }
	for _, test := range []struct {
		event []byte
		want  bool
	}{
		{event("add@/devices/x/net/eth0", "ACTION=add", "SUBSYSTEM=net", "INTERFACE=eth0"), true},
		{event("bind@/devices/x", "ACTION=bind", "SUBSYSTEM=pci", "PCI_CLASS=20000"), true},
		{event("add@/devices/x", "ACTION=add", "SUBSYSTEM=infiniband_verbs"), true},
		{event("add@/devices/x", "ACTION=add", "SUBSYSTEM=block"), false},
		{event("add@/devices/x", "ACTION=add", "SUBSYSTEM=network"), false},
		{event("add@SUBSYSTEM=net"), false},
		{nil, false},
	} {
		if got := kernel.OfDevices(test.event); got != test.want {
			t.Errorf("OfDevices(%q) = %t, want %t", test.event, got, test.want)
		}
	}
}

// FuzzUevent checks that only network, PCI and RDMA events match.
func FuzzUevent(f *testing.F) {
	f.Add([]byte("add@/devices/x\x00SUBSYSTEM=net\x00"))
	f.Add([]byte("SUBSYSTEM=pci"))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, event []byte) {
		if kernel.OfDevices(event) {
			assert.Regexp(t, "SUBSYSTEM=(net|pci|infiniband)", string(event))
		}
	})
}

// vfAttrs are a link's attributes with one VF.
func vfAttrs(spoof, trust uint32) []byte {
	words := func(w ...uint32) []byte {
		var data []byte
		for _, v := range w {
			data = binary.NativeEndian.AppendUint32(data, v)
		}
		return data
	}
	list := nl.NewRtAttr(unix.IFLA_VFINFO_LIST, nil)
	info := list.AddRtAttr(nl.IFLA_VF_INFO, nil)
	info.AddRtAttr(nl.IFLA_VF_MAC, append(words(3), append([]byte{2, 0, 0, 0, 0, 1}, make([]byte, 26)...)...))
	info.AddRtAttr(nl.IFLA_VF_VLAN, words(3, 100, 5))
	info.AddRtAttr(nl.IFLA_VF_SPOOFCHK, words(3, spoof))
	info.AddRtAttr(nl.IFLA_VF_TRUST, words(3, trust))
	return list.Serialize()
}

// "Unknown" must not be decoded as true.
func TestParseVFs(t *testing.T) {
	const unknown = 1<<32 - 1
	for _, test := range []struct {
		spoof, trust uint32
		want         string
	}{{0, 1, "false true"}, {1, 0, "true false"}, {unknown, unknown, "? ?"}} {
		all, err := kernel.ParseVFs(vfAttrs(test.spoof, test.trust))
		must(t, err)
		say := func(b *bool) string {
			if b == nil {
				return "?"
			}
			return map[bool]string{true: "true", false: "false"}[*b]
		}
		require.Len(t, all, 1, test)
		assert.Equal(t, 3, all[0].ID, test)
		assert.Equal(t, 100, all[0].VLAN, test)
		assert.Equal(t, 5, all[0].QoS, test)
		assert.Equal(t, "02:00:00:00:00:01", all[0].MAC.String(), test)
		assert.Equal(t, test.want, say(all[0].Spoof)+" "+say(all[0].Trust), test)
	}
}

// FuzzVFs checks that parsing never panics.
func FuzzVFs(f *testing.F) {
	f.Add(vfAttrs(1, 1))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		all, err := kernel.ParseVFs(data)
		if err != nil && all != nil {
			t.Errorf("%v and %v", all, err)
		}
	})
}
