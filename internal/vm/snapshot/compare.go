// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/vmistatus"
)

// maxMessages bounds each list of differences or warnings.
const maxMessages = 16

// Conflicts lists the differences that can mislead a client of the status: a missing or surplus
// interface of the spec, or its wrong MAC, link state or usable addresses. KubeVirt and Weft
// legitimately differ in everything else.
func Conflicts(spec []v1.Interface, have, want []vmistatus.Interface) []string {
	var all []string
	for i := range spec {
		name := spec[i].Name
		named := func(e vmistatus.Interface) bool { return e.Name == name }
		h, w := slices.IndexFunc(have, named), slices.IndexFunc(want, named)
		switch {
		case h >= 0 && w >= 0:
			all = append(all, fieldConflicts(&have[h], &want[w])...)
		case w >= 0:
			all = append(all, name+": missing from the VMI status")
		case h >= 0:
			all = append(all, name+": listed only in the VMI status")
		}
	}
	return bounded(all)
}

func fieldConflicts(have, want *vmistatus.Interface) []string {
	var all []string
	add := func(field, h, w string) {
		all = append(all, fmt.Sprintf("%s: %s is %q in the VMI status, expected %q", want.Name, field, h, w))
	}
	// KubeVirt omits the MAC of some SR-IOV devices, and before version 1.5 the link state.
	if have.MAC != "" && have.MAC != want.MAC && !vmistatus.SameMAC(have.MAC, want.MAC) {
		add("mac", have.MAC, want.MAC)
	}
	if have.LinkState != "" && have.LinkState != want.LinkState {
		add("linkState", have.LinkState, want.LinkState)
	}
	if addressesConflict(have.IPs, want.IPs) {
		add("ipAddresses", strings.Join(have.IPs, ","), strings.Join(want.IPs, ","))
	}
	return all
}

// addressesConflict reports whether have lists a usable address that the VM lacks, or lists none
// in a family where the VM has one. A subset is fine: KubeVirt takes addresses from only one of
// the guest interfaces that share a MAC.
func addressesConflict(have, want []string) bool {
	truncated := len(want) == vmistatus.MaxAddresses
	h, w := usableAddrs(have), usableAddrs(want)
	stale := func(ip netip.Addr) bool { return !truncated && !slices.Contains(w, ip) }
	familyMissing := func(ip netip.Addr) bool {
		return !slices.ContainsFunc(h, func(o netip.Addr) bool { return o.Is4() == ip.Is4() })
	}
	return slices.ContainsFunc(h, stale) || slices.ContainsFunc(w, familyMissing)
}

func usableAddrs(texts []string) []netip.Addr {
	var ips []netip.Addr
	for _, s := range texts {
		// Windows adds a zone to site-local addresses, and KubeVirt drops addresses with a zone.
		if ip, err := netip.ParseAddr(s); err == nil && ip.IsGlobalUnicast() && !strings.HasPrefix(s, "fec0:") {
			ips = append(ips, ip.Unmap())
		}
	}
	return ips
}

// Differences describes every difference between the status have and the merged list want.
func Differences(have, want []vmistatus.Interface) []string {
	all := []string{}
	if vmistatus.Equal(have, want) {
		return all
	}
	old := map[string]*vmistatus.Interface{}
	for i := range have {
		old[key(&have[i])] = &have[i]
	}
	for i := range want {
		k := key(&want[i])
		if o := old[k]; o == nil {
			all = append(all, k+": missing from the VMI status")
		} else {
			all = append(all, fields(k, o, &want[i])...)
			delete(old, k)
		}
	}
	for i := range have {
		if k := key(&have[i]); old[k] != nil {
			all = append(all, k+": listed only in the VMI status")
			delete(old, k)
		}
	}
	if len(all) == 0 {
		all = append(all, "the interfaces are in a different order")
	}
	return bounded(all)
}

func bounded(all []string) []string {
	if n := len(all) - maxMessages; n > 0 {
		all = append(all[:maxMessages], fmt.Sprintf("%d more", n))
	}
	return convert(all, clip)
}

// key identifies an entry. Guest-only entries have no name.
func key(e *vmistatus.Interface) string {
	if e.Name != "" {
		return e.Name
	}
	return fmt.Sprintf("guest interface %s (%s)", e.InterfaceName, e.MAC)
}

func fields(k string, have, want *vmistatus.Interface) []string {
	var all []string
	compare := func(field string, have, want any) {
		if h, w := fmt.Sprint(have), fmt.Sprint(want); h != w {
			all = append(all, fmt.Sprintf("%s: %s is %q in the VMI status, expected %q", k, field, h, w))
		}
	}
	compare("mac", have.MAC, want.MAC)
	compare("ipAddress", have.IP, want.IP)
	compare("ipAddresses", have.IPs, want.IPs)
	compare("podInterfaceName", have.PodInterfaceName, want.PodInterfaceName)
	compare("interfaceName", have.InterfaceName, want.InterfaceName)
	compare("infoSource", have.InfoSource, want.InfoSource)
	compare("queueCount", have.QueueCount, want.QueueCount)
	compare("linkState", have.LinkState, want.LinkState)
	return all
}
