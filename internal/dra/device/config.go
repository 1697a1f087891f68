// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/kernel"
)

// LinkConfig converts a claim's link parameters, and returns false if it has none.
// It skips invalid values, which only an adopted claim can have.
func LinkConfig(c v2alpha1.DeviceConfig) (kernel.LinkConfig, bool) {
	out := kernel.LinkConfig{MTU: int(c.MTU)}
	if mac, err := net.ParseMAC(c.MAC); err == nil {
		out.MAC = mac
	}
	for _, text := range []string{c.IPv4Addr, c.IPv6Addr} {
		if addr, err := netip.ParsePrefix(text); err == nil {
			out.Addrs = append(out.Addrs, addr)
		}
	}
	for _, r := range c.Routes.Items() {
		if to, err := netip.ParsePrefix(r.Destination); err == nil {
			via, _ := netip.ParseAddr(r.Gateway) // optional
			out.Routes = append(out.Routes, kernel.StaticRoute{Destination: to, Gateway: via})
		}
	}
	add := func(family kernel.Family, values map[string]string) {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			out.Sysctls = append(out.Sysctls, kernel.Sysctl{Family: family, Name: name, Value: values[name]})
		}
	}
	add(kernel.IPv4, c.InterfaceSysctlIPv4.Items())
	add(kernel.IPv6, c.InterfaceSysctlIPv6.Items())
	return out, out.MTU+len(out.MAC)+len(out.Addrs)+len(out.Routes)+len(out.Sysctls) > 0
}

// Passes reports whether a filter field is empty or lists a non-empty value.
func Passes(allowed []string, value string) bool {
	return len(allowed) == 0 || (value != "" && slices.Contains(allowed, value))
}

// CheckMTU rejects an MTU that the link's driver does not support.
func CheckMTU(link kernel.Link, c v2alpha1.DeviceConfig) error {
	if mtu := int(c.MTU); mtu != 0 && link.MaxMTU != 0 && (mtu < link.MinMTU || mtu > link.MaxMTU) {
		return fmt.Errorf("mtu %d: %s supports only %d to %d", mtu, link.Name, link.MinMTU, link.MaxMTU)
	}
	return nil
}
