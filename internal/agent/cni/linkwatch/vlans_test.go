// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package linkwatch

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
)

func bridgeLink(index int, name string, filters bool) *kernel.HostLink {
	return &kernel.HostLink{Index: index, Name: name, Kind: "bridge", FiltersVLANs: filters, DefaultPVID: 1}
}

func portLink(index int, name, kind string) *kernel.HostLink {
	return &kernel.HostLink{Index: index, Name: name, Kind: kind, MasterIndex: 1}
}

// reportedVLANs returns the JSON of State.VLANs.
func reportedVLANs(t *testing.T, links map[int]*kernel.HostLink, ports map[int]kernel.PortVLANs) string {
	t.Helper()
	vlans, err := newHost(links).bridgeVLANs(func() (map[int]kernel.PortVLANs, error) { return ports, nil })
	if err != nil {
		t.Fatal(err)
	}
	text, _ := json.Marshal(vlans)
	return string(text)
}

// The package bridgevlan tests the other fields with a real kernel.
func TestOnlySomeUplinksAreNICs(t *testing.T) {
	const nic, other = `{"br1":{"nic":true}}`, `{"br1":{}}`
	for kind, want := range map[string]string{"device": nic, "bond": nic, "team": nic, "veth": nic, "vxlan": other, "geneve": other, "gretap": other} {
		if got := reportedVLANs(t, map[int]*kernel.HostLink{1: bridgeLink(1, "br1", false), 2: portLink(2, "up", kind)}, nil); got != want {
			t.Errorf("%s: got %s, want %s", kind, got, want)
		}
	}
}

func TestVLANsGrowWithNeitherPodsNorIDs(t *testing.T) {
	for _, step := range []int{1, 2} {
		var listed facts.VLANSet
		for id := facts.MaxVLAN; id > 0; id -= step {
			listed.Add(facts.OneVLAN(id))
		}
		links := map[int]*kernel.HostLink{1: bridgeLink(1, "br1", true), 2: portLink(2, "eth1", "device")}
		ports := map[int]kernel.PortVLANs{2: {Listed: listed, PVID: 2}}
		before := reportedVLANs(t, links, ports)
		for i := 3; i < 500; i++ {
			links[i] = portLink(i, fmt.Sprintf("veth%08x", i), "veth")
			ports[i] = kernel.PortVLANs{Listed: facts.VLANSet{0xfe}, PVID: i}
		}
		if after := reportedVLANs(t, links, ports); after != before || len(after) > 800 {
			t.Errorf("step %d: got %d bytes with pods and %d without, want the same text of at most 800", step, len(after), len(before))
		}
	}
}

func TestVLANsAreReadOnlyForABridgeWithAnUplink(t *testing.T) {
	failure := errors.New("read")
	read := func() (map[int]kernel.PortVLANs, error) { return nil, failure }
	links := map[int]*kernel.HostLink{1: bridgeLink(1, "cni0", true), 2: portLink(2, "veth0a1b2c3d", "veth")}
	if vlans, err := newHost(links).bridgeVLANs(read); err != nil || len(vlans) != 1 {
		t.Errorf("without an uplink: got %v and %v, want the bridge", vlans, err)
	}
	links[3] = portLink(3, "eth1", "device")
	if vlans, err := newHost(links).bridgeVLANs(read); !errors.Is(err, failure) || vlans != nil {
		t.Errorf("with an uplink: got %v and %v, want nil, which means unknown, and the error", vlans, err)
	}
}
