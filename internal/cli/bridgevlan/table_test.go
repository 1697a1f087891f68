// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package bridgevlan_test

import (
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/nodereport"
)

// A row is a node with a network on its bridge br1. TestVerdicts judges the row's report. TestPackets builds the
// node in the lab VM, and shows that its report and the pod's traffic are as the row says.
//
// The node has the NICs up1 and up2. The other hosts are named after where they see the pod's frames:
// untagged, vlan20 and vlan30 behind up1, second20 behind up2, and tunnel and tunnel20 behind a VXLAN link. The host
// "node" is the node's link br1.20, and "pod" is another pod of the network.
type row struct {
	name   string
	setup  string // commands, separated by semicolons
	config string // keys of the bridge plugin
	tag    int    // the VLAN with which the pods tag their frames

	vlans    nodereport.BridgeVLANs
	noUplink bool
	reaches  string // the hosts that exchange frames with the pod
	hears    string // the hosts whose frames only arrive

	problem  string // part of the warning, or "" for none
	isolates bool
	refused  bool // weft-cni starts no pod, so the traffic is that of the plugin alone
	cures    []cure
}

// A cure is one remedy of a row's warning, carried out.
type cure struct {
	says    string // part of the remedy
	run     string // commands, while the pods run
	config  string // the keys with which the pods are recreated, if they are
	reaches string
}

const (
	plain     = "ip link add br1 up type bridge;"
	filtering = "ip link add br1 up type bridge vlan_filtering 1;"
	noDefault = "ip link add br1 up type bridge vlan_filtering 1 vlan_default_pvid 0;"

	nic      = "ip link set up1 master br1;"
	vlanLink = "ip link add up1.20 link up1 up master br1 type vlan id 20;"
	vxlan    = "ip link add vx1 up master br1 type vxlan id 7 remote 192.0.2.2 dstport 4789;"
	list20   = "bridge vlan add dev up1 vid 20;"
	native1  = "bridge vlan add dev up1 vid 1 pvid untagged;"

	noVLAN  = `"mtu":1500`
	vlan1   = `"vlan":1`
	vlan20  = `"vlan":20`
	gateway = `,"isGateway":true,"ipam":{"type":"host-local","subnet":"10.20.0.0/24"}`
)

func set(ids ...int) (s facts.VLANSet) {
	for _, id := range ids {
		s.Add(facts.OneVLAN(id))
	}
	return s
}

func rows() []row {
	type vlans = nodereport.BridgeVLANs
	one := []int{1}
	unfiltered := vlans{NIC: true, PVIDs: one}
	filtered := func(carried ...int) vlans {
		return vlans{Filtering: true, DefaultPVID: 1, Carried: set(carried...), Own: set(1), NIC: true, PVIDs: one}
	}
	withoutDefault := vlans{Filtering: true, Carried: set(1), NIC: true, PVIDs: one}
	add20 := cure{says: "bridge vlan add dev LINK vid 20;", run: list20, reaches: "pod vlan20"}

	return []row{
		{
			name: "off, NIC uplink", setup: plain + nic, config: vlan20, vlans: unfiltered, reaches: "pod untagged",
			problem: "bridge br1 does not filter VLANs, so pods would join the untagged LAN instead of VLAN 20", refused: true,
			cures: []cure{
				{says: "add VLAN 20 and all others in use to the bridge's uplink, then turn VLAN filtering on", run: list20 + "ip link set br1 type bridge vlan_filtering 1", reaches: "pod vlan20"},
				{says: "if the untagged LAN is meant, remove vlan", config: noVLAN, reaches: "pod untagged"},
			},
		},
		{
			name: "off, NIC uplink that lists the VLAN", setup: plain + nic + list20, config: vlan20, vlans: unfiltered, reaches: "pod untagged",
			problem: "does not filter VLANs", refused: true,
		},
		{name: "off, isGateway, which has its own rule", setup: plain + nic, config: vlan20 + gateway, vlans: unfiltered, reaches: "node pod untagged"},
		{
			name: "off, isGateway without IPAM", setup: plain + nic, config: vlan20 + `,"isGateway":true`, vlans: unfiltered, reaches: "pod untagged",
			problem: "does not filter VLANs", refused: true,
		},
		{name: "off, only vlanTrunk", setup: plain + nic, config: `"vlanTrunk":[{"id":20}]`, tag: 20, vlans: unfiltered, reaches: "pod vlan20"},
		{name: "off, no vlan", setup: plain + nic, config: noVLAN, vlans: unfiltered, reaches: "pod untagged"},
		{name: "off, vlan 1", setup: plain + nic, config: vlan1, vlans: unfiltered, reaches: "pod untagged"},
		{name: "on, vlan 1", setup: noDefault + nic + native1, config: vlan1, vlans: withoutDefault, reaches: "pod untagged"},
		{name: "off, uplink is VLAN link 20", setup: plain + vlanLink, config: vlan20, vlans: vlans{PVIDs: one, VLANLinks: []int{20}}, reaches: "pod vlan20"},
		{
			name: "off, uplink is another VLAN's link", setup: plain + vlanLink, config: `"vlan":30`, vlans: vlans{PVIDs: one, VLANLinks: []int{20}}, reaches: "pod vlan20",
			problem: "pods would join its uplink's VLAN 20 instead of VLAN 30", refused: true,
			cures: []cure{
				{says: "use a bridge that carries VLAN 30", run: "ip link delete br1;" + filtering + nic + "bridge vlan add dev up1 vid 30; ip link delete up1.20", config: `"vlan":30`, reaches: "pod vlan30"},
				{says: "if VLAN 20 is meant, remove vlan", config: noVLAN, reaches: "pod vlan20"},
			},
		},
		{name: "off, VXLAN uplink", setup: plain + vxlan, config: vlan20, vlans: vlans{PVIDs: one}, reaches: "pod tunnel"},
		{name: "off, no uplink", setup: plain, config: vlan20, noUplink: true, reaches: "pod"},
		{name: "on, the plugin creates the bridge", config: vlan20, vlans: vlans{Filtering: true, DefaultPVID: 1}, noUplink: true, reaches: "pod"},
		{
			name: "on, the NIC lacks the VLAN", setup: filtering + nic, config: vlan20, vlans: filtered(1), reaches: "pod",
			problem: "no uplink of bridge br1 carries VLAN 20, so", isolates: true, cures: []cure{add20},
		},
		{
			name: "on, the VLAN link lacks the VLAN", setup: filtering + vlanLink, config: vlan20, reaches: "pod",
			vlans:   vlans{Filtering: true, DefaultPVID: 1, Carried: set(1), Own: set(1), PVIDs: one, VLANLinks: []int{20}},
			problem: "carries VLAN 20", isolates: true, cures: []cure{{says: `set "vlan": 1 in the NAD`, config: vlan1, reaches: "pod vlan20"}},
		},
		{
			name: "on, the VXLAN link lacks the VLAN", setup: filtering + vxlan, config: vlan20, reaches: "pod",
			vlans:   vlans{Filtering: true, DefaultPVID: 1, Carried: set(1), Own: set(1), PVIDs: one},
			problem: "carries VLAN 20", isolates: true, cures: []cure{{says: add20.says, run: "bridge vlan add dev vx1 vid 20", reaches: "pod tunnel20"}},
		},
		{name: "on, the NIC lacks the VLAN, isGateway", setup: filtering + nic, config: vlan20 + gateway, vlans: filtered(1), reaches: "node pod"},
		{
			name: "on, only the bridge lists the VLAN", setup: filtering + nic + "bridge vlan add dev br1 vid 20 self; ip link add br1.20 link br1 up type vlan id 20",
			config: vlan20, vlans: vlans{Filtering: true, DefaultPVID: 1, Carried: set(1), Own: set(1, 20), NIC: true, PVIDs: one}, reaches: "node pod",
		},
		{name: "on, the NIC lists the VLAN", setup: filtering + nic + list20, config: vlan20, vlans: filtered(1, 20), reaches: "pod vlan20"},
		{
			name: "on, one of two uplinks lists the VLAN", setup: filtering + nic + "ip link set up2 master br1; bridge vlan add dev up2 vid 20",
			config: vlan20, vlans: filtered(1, 20), reaches: "pod second20",
		},
		{
			name: "on, the VLAN is the uplink's PVID", setup: filtering + nic + "bridge vlan add dev up1 vid 20 pvid untagged", config: vlan20,
			vlans: vlans{Filtering: true, DefaultPVID: 1, Carried: set(1, 20), Own: set(1), NIC: true, PVIDs: []int{20}}, reaches: "pod untagged",
			hears: "vlan20", // a port also accepts its PVID with a tag
		},
		{name: "on, no vlan", setup: filtering + nic, config: noVLAN, vlans: filtered(1), reaches: "pod untagged"},
		{
			name: "on, no vlan, default PVID 0", setup: noDefault + nic + native1, config: noVLAN, vlans: withoutDefault,
			problem: "bridge br1 has no default VLAN", isolates: true, cures: []cure{{says: `set "vlan": 1 in the NAD`, config: vlan1, reaches: "pod untagged"}},
		},
		{
			name: "on, no vlan, default PVID 0, only tagged VLANs", setup: noDefault + nic + list20, config: noVLAN, vlans: vlans{Filtering: true, Carried: set(20), NIC: true},
			problem: "has no default VLAN", isolates: true, cures: []cure{{says: "set vlan in the NAD to one of the uplink's VLANs", config: vlan20, reaches: "pod vlan20"}},
		},
		{
			name: "on, no vlan, default PVID 0, no uplink", setup: noDefault, config: noVLAN, vlans: vlans{Filtering: true}, noUplink: true,
			problem: "has no default VLAN", isolates: true, cures: []cure{{says: `set "vlan": 1 in the NAD`, config: vlan1, reaches: "pod"}},
		},
		{
			name: "on, vlan 1, but the uplink has another PVID", setup: noDefault + nic + "bridge vlan add dev up1 vid 10 pvid untagged", config: vlan1,
			vlans: vlans{Filtering: true, Carried: set(10), NIC: true, PVIDs: []int{10}}, reaches: "pod",
			problem: "carries VLAN 1,", isolates: true, cures: []cure{{says: `set "vlan": 10 in the NAD`, config: `"vlan":10`, reaches: "pod untagged"}},
		},
		{
			name: "on, preserveDefaultVlan", setup: filtering + nic + list20, config: vlan20 + `,"preserveDefaultVlan":true`,
			vlans: filtered(1, 20), reaches: "pod vlan20", hears: "untagged",
		},
		{
			name: "on, the NIC lists part of a trunk's range", setup: filtering + nic + list20, config: `"vlanTrunk":[{"minID":10,"maxID":29}]`, tag: 20,
			vlans: filtered(1, 20), reaches: "pod vlan20",
		},
		{
			name: "on, the NIC lists none of a trunk's range", setup: filtering + nic, config: `"vlanTrunk":[{"minID":10,"maxID":29}]`, tag: 20, vlans: filtered(1), reaches: "pod",
			problem: "carries VLAN 10-29,", cures: []cure{{says: "bridge vlan add dev LINK vid 10-29;", run: "bridge vlan add dev up1 vid 10-29", reaches: "pod vlan20"}},
		},
		{
			name: "on, the NIC lacks one VLAN of a trunk", setup: filtering + nic + "bridge vlan add dev up1 vid 30", config: `"vlanTrunk":[{"id":20},{"id":30}]`, tag: 20,
			vlans: filtered(1, 30), reaches: "pod", problem: "carries VLAN 20, so", cures: []cure{add20},
		},
		{
			name: "on, a trunk, default PVID 0", setup: noDefault + nic + list20, config: `"vlanTrunk":[{"id":20}]`, tag: 20,
			vlans: vlans{Filtering: true, Carried: set(20), NIC: true}, reaches: "pod vlan20",
		},
	}
}
