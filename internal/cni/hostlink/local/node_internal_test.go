// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package local

import (
	"net/netip"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/host/kernel"
)

// The plugin's tests cover the links that every kernel can create, with packets.
func TestHostDevicesLinkIsFoundInSysfs(t *testing.T) {
	sysfs := fstest.MapFS{
		"bus/pci/devices/0000:00:01.0/net/eth1":         {},
		"bus/pci/devices/0000:00:02.0/virtio1/net/eth2": {},
		"devices/platform/nic/net/eth3":                 {},
	}
	links := []kernel.Link{{Name: "eth1"}, {Name: "eth2"}, {Name: "eth3"}}

	for name, c := range map[string]struct{ conf, allocated, want string }{
		"a PCI NIC":           {conf: `{"pciBusID":"0000:00:01.0"}`, want: "eth1"},
		"virtio":              {conf: `{"pciBusID":"0000:00:02.0"}`, want: "eth2"},
		"an allocated device": {conf: `{"pciBusID":"0000:00:01.0"}`, allocated: "0000:00:02.0", want: "eth2"},
		"kernelpath":          {conf: `{"kernelpath":"/sys/devices/platform/nic"}`, want: "eth3"},
		"a device for DPDK":   {conf: `{"pciBusID":"0000:00:03.0"}`},
		"no key":              {conf: `{}`},
	} {
		a := &plan.Attachment{
			Conf:     netconf.Network{Plugins: []netconf.Plugin{{Type: "host-device", Conf: []byte(c.conf)}}},
			DeviceID: c.allocated,
			Node:     plan.NodeRisk{Change: plan.MovesLink},
		}

		assert.Equal(t, c.want, findLink(a, "", links, sysfs).Name, name)
	}
}

func TestLinksBehindTheNodesAddress(t *testing.T) {
	address := netip.MustParsePrefix("192.0.2.10/24")
	addrs := []netip.Prefix{address}
	vlan := kernel.Link{Index: 1, Name: "bond0.7", Kind: "vlan", Lower: 2, Addrs: addrs}
	bond := kernel.Link{Index: 2, Name: "bond0", Kind: "bond"}
	eth1 := kernel.Link{Index: 3, Name: "eth1", Master: "bond0", Running: true}
	eth2 := kernel.Link{Index: 4, Name: "eth2", Master: "bond0", Running: true}

	for name, c := range map[string]struct{ all, want []kernel.Link }{
		"a bond with two ports":    {all: []kernel.Link{vlan, bond, eth1, eth2}, want: []kernel.Link{vlan, bond}},
		"a bond with one":          {all: []kernel.Link{vlan, bond, eth1}, want: []kernel.Link{vlan, bond, eth1}},
		"no link with the address": {all: []kernel.Link{bond, eth1}},
		"Hyper-V's NIC with its VF": {
			all:  []kernel.Link{{Index: 1, Name: "eth0", Addrs: addrs}, {Index: 2, Name: "vf", Master: "eth0"}},
			want: []kernel.Link{{Index: 1, Name: "eth0", Addrs: addrs}},
		},
	} {
		assert.Equal(t, c.want, linksBehind(address.Addr(), c.all), name)
	}
}
