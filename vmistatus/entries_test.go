// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/vmistatus"
)

func TestStatusIsBounded(t *testing.T) {
	var all []spec
	var domain vmistatus.Domain
	for i := range 60 {
		name := fmt.Sprintf("net-%d", i)
		mac := fmt.Sprintf("52:54:00:00:01:%02x", i)
		all = append(all, spec{name: name, binding: "bridge", network: "multus"})
		domain.Interfaces = append(domain.Interfaces, domainNIC(name, mac))
		guest := guestNIC(fmt.Sprintf("eth%d", i), mac)
		for j := range 40 {
			guest.IPs = append(guest.IPs, fmt.Sprintf("2001:db8:aaaa:bbbb:cccc:dddd:%x:%x", i+0x1000, j+0x1000))
		}
		domain.Guest = append(domain.Guest, guest)
	}
	in := vmistatus.Input{Domain: &domain}
	in.Interfaces, in.Networks = specs(all)
	r := vmistatus.Merge(in)
	text, err := json.Marshal(r.Interfaces)
	if err != nil || len(text) > vmistatus.MaxStatus || len(r.Interfaces) != len(all) {
		t.Errorf("%d bytes of %d entries (%v)", len(text), len(r.Interfaces), err)
	}
	if got := r.Interfaces[0].IPs; len(got) < 2 {
		t.Errorf("the first interface has only %v, want it to keep the addresses that fit", got)
	}
	if last := r.Warnings[len(r.Warnings)-1]; last.Code != vmistatus.SizeLimit {
		t.Errorf("want a size-limit warning, got %v", last)
	}
}

func TestOrderHasNoMeaning(t *testing.T) {
	var a []entry
	for i := range 12 {
		a = append(a, guestOnly(fmt.Sprintf("br%d", i), fmt.Sprintf("52:54:00:00:02:%02x", i), "10.0.0.1"))
	}
	a = append([]entry{nic("prim", mac1, inAllSources, "eth0", podV4, podV6, guestV6)}, append(a, bare("sec", inMultus, "pod5"))...)
	b := append([]entry{nic("prim", mac1, "multus-status, domain, guest-agent", "eth0", podV4, guestV6, podV6)}, a[len(a)-1])
	for i := len(a) - 2; i > 0; i-- {
		b = append(b, a[i])
	}
	if !vmistatus.Equal(a, b) {
		t.Error("Equal depends on the order of later entries")
	}
	b[0], b[1] = b[1], b[0]
	if vmistatus.Equal(a, b) {
		t.Error("Equal ignores which entry is first")
	}
	b[0], b[1] = b[1], with(b[0], podV4)
	if vmistatus.Equal(a, b) {
		t.Error("Equal ignores a missing address")
	}
}

func TestEntriesWithOneFirstAddressCanDiffer(t *testing.T) {
	before := entry{IP: podV4, IPs: ips{podV4, podV6}, InfoSource: inDomain}

	for name, after := range map[string]entry{
		"another second address": {IP: podV4, IPs: ips{podV4, guestV6}, InfoSource: inDomain},
		"another source":         {IP: podV4, IPs: ips{podV4, podV6}, InfoSource: inDomainAndGuest},
	} {
		assert.False(t, vmistatus.Equal([]entry{before}, []entry{after}), name)
	}
}

func TestWhichAddressesAreUsable(t *testing.T) {
	for _, address := range []string{podV4, podV6} {
		assert.True(t, vmistatus.IsUsable(address), address)
	}
	for _, address := range []string{"pending", "127.0.0.1", "224.0.0.1", "255.255.255.255", "169.254.0.1", "fe80::1"} {
		assert.False(t, vmistatus.IsUsable(address), address)
	}
}

// Only the values from an unreadable source are marked stale.
func TestStaleIsMarked(t *testing.T) {
	const mac = "52:54:00:aa:00:01"
	kept := vmistatus.Origin{Source: vmistatus.FromBefore, Rule: vmistatus.KeptStale}
	first := func(s vmistatus.Source) vmistatus.Origin {
		return vmistatus.Origin{Source: s, Rule: vmistatus.FirstSource}
	}
	alone := vmistatus.Origin{Source: vmistatus.FromPod, Rule: vmistatus.PodAlone}

	for name, c := range map[string]struct {
		change func(*vmistatus.Input)
		want   map[vmistatus.Field]vmistatus.Origin
	}{
		"all can be read": {
			func(*vmistatus.Input) {},
			map[vmistatus.Field]vmistatus.Origin{
				vmistatus.MAC: first(vmistatus.FromDomain), vmistatus.LinkState: first(vmistatus.FromDomain),
				vmistatus.QueueCount: first(vmistatus.FromDomain), vmistatus.Addresses: alone,
			},
		},
		"the domain": {
			func(in *vmistatus.Input) { in.Domain = &vmistatus.Domain{Err: errors.New("torn")} },
			map[vmistatus.Field]vmistatus.Origin{
				vmistatus.MAC: kept, vmistatus.LinkState: kept, vmistatus.QueueCount: kept, vmistatus.Addresses: alone,
			},
		},
		"the pod's file": {
			func(in *vmistatus.Input) { in.PodCache = pods{"prim": {Err: errors.New("torn")}} },
			map[vmistatus.Field]vmistatus.Origin{
				vmistatus.MAC: first(vmistatus.FromDomain), vmistatus.LinkState: first(vmistatus.FromDomain),
				vmistatus.QueueCount: first(vmistatus.FromDomain), vmistatus.Addresses: kept,
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := vmistatus.Input{Domain: nics(domainNIC("prim", mac)), PodCache: pods{"prim": read(podV4)}, Previous: []entry{nic("prim", mac, inDomain, "", podV4)}}
			in.Interfaces, in.Networks = specs([]spec{{name: "prim", binding: "bridge", network: "pod"}})
			c.change(&in)
			r := vmistatus.Merge(in)
			compare(t, in.Previous, r.Interfaces)
			for f, want := range c.want {
				if got := r.Explain[0].Fields[f]; got != want {
					t.Errorf("%s is explained by %s %s, want %s %s", f, got.Source, got.Rule, want.Source, want.Rule)
				}
			}
			unreadable := slices.ContainsFunc(r.Warnings, func(w vmistatus.Warning) bool {
				return w.Code == vmistatus.SourceUnreadable && strings.Contains(w.Text, "torn")
			})
			if unreadable == (name == "all can be read") {
				t.Errorf("warnings: %v", r.Warnings)
			}
		})
	}
}

// A record with only loopback addresses is dropped, in any notation.
func TestLoopbackSpellings(t *testing.T) {
	for s, shown := range map[string]bool{
		"127.0.0.1": false, "127.255.255.254": false, "127.0.0.1/8": false, "::1": false, "::1/128": false,
		"0:0:0:0:0:0:0:1": false, "0000::0001": false, "::ffff:127.0.0.1": false, "0::ffff:7f00:1": false,
		"": true, "x": true, "127": true, "127.0.0.256": true, "128.0.0.1": true, "0.0.0.0": true, "::": true,
		"::2": true, "fe80::1": true, "::ffff:10.0.0.1": true, "127.0.0.1 ": true, "1:0:0:0:0:0:0:1": true,
	} {
		r := vmistatus.Merge(vmistatus.Input{Domain: &vmistatus.Domain{Guest: []vmistatus.GuestInterface{guestNIC("x0", "", "127.0.0.2", s)}}})
		if got := len(r.Interfaces) == 1; got != shown {
			t.Errorf("%q: shown %v, want %v", s, got, shown)
		}
	}
}

// pod-authoritative strips the addresses of a guest-only first entry. Merging the result again must
// not strip the next entry too.
func TestRememberedFirstEntryStays(t *testing.T) {
	in := vmistatus.Input{Policy: vmistatus.PodAuthoritative, Domain: nics()}
	in.Domain.Guest = []guest{guestNIC("br0", "52:54:00:aa:00:01", "10.0.0.1"), guestNIC("br1", "52:54:00:aa:00:02", "10.0.0.2"), guestNIC("br2", "52:54:00:aa:00:03", "10.0.0.3")}
	want := vmistatus.Merge(in).Interfaces
	in.Previous = want
	in.Domain = &vmistatus.Domain{Agent: vmistatus.AgentSilent}
	compare(t, want, vmistatus.Merge(in).Interfaces)
}
