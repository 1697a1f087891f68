// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"
)

// DriverVFIO is the only supported value of DeviceConfig.Driver.
const DriverVFIO = "vfio-pci"

// Sysctls maps per-interface sysctl names, such as arp_filter, to values.
type Sysctls map[string]string

// Routes is a list of routes through a claimed link.
type Routes []Route

// Route is a static route in the pod's main table.
type Route struct {
	// Destination is a network in CIDR notation.
	Destination string `json:"destination"`
	// Gateway is the next hop. Without one, the destination is on the link.
	Gateway string `json:"gateway,omitempty"`
}

const (
	minMTU, minIPv6MTU, maxMTU = 68, 1280, 65535
	maxRate                    = 10_000_000 // Mbit/s
	maxItems                   = 32         // per collection, so that the claim's status entry stays within the API limit
)

// parameter describes one key of the opaque parameters.
type parameter struct {
	key    string
	parse  func(into *DeviceConfig, raw []byte) error
	assign func(to, from *DeviceConfig)
}

func parameters() []parameter {
	ignored := func(*DeviceConfig) *string { return new(string) }
	return []parameter{
		define("apiVersion", ignored, parseString(oneOf(Group+"/"+Version))),
		define("kind", ignored, parseString(oneOf("DeviceConfig"))),
		define("podIfName", func(c *DeviceConfig) *string { return &c.PodIfName }, parseString(checkPodIfName)),
		define("vlan", func(c *DeviceConfig) *int32 { return &c.VLAN }, parseInt("VLAN", 1, MaxVLAN)),
		define("mac", func(c *DeviceConfig) *string { return &c.MAC }, parseString(checkMAC)),
		define("mtu", func(c *DeviceConfig) *int32 { return &c.MTU }, parseInt("MTU", minMTU, maxMTU)),
		define("ipv4Addr", func(c *DeviceConfig) *string { return &c.IPv4Addr }, parseString(addressLike("192.0.2.10/24"))),
		define("ipv6Addr", func(c *DeviceConfig) *string { return &c.IPv6Addr }, parseString(addressLike("2001:db8::10/64"))),
		define("ipamNetwork", func(c *DeviceConfig) *string { return &c.IPAMNetwork }, parseString(checkNetworkName)),
		define("routes", func(c *DeviceConfig) **Routes { return &c.Routes }, parseRoutes),
		define("sourceRouting", func(c *DeviceConfig) *Switch { return &c.SourceRouting }, parseSwitch),
		define("interfaceSysctlIPv4", func(c *DeviceConfig) **Sysctls { return &c.InterfaceSysctlIPv4 }, parseSysctls),
		define("interfaceSysctlIPv6", func(c *DeviceConfig) **Sysctls { return &c.InterfaceSysctlIPv6 }, parseSysctls),
		define("driver", func(c *DeviceConfig) *string { return &c.Driver }, parseString(oneOf(DriverVFIO, ""))),
		define("vhostNet", func(c *DeviceConfig) *bool { return &c.VhostNet }, func(raw []byte) (bool, error) {
			return decode[bool](raw, "true or false")
		}),
		define("vlanQoS", func(c *DeviceConfig) *int32 { return &c.VLANQoS }, parseInt("priority", 1, 7)),
		define("vlanProto", func(c *DeviceConfig) *string { return &c.VLANProto }, parseChoice(VLANProto8021Q, VLANProto8021AD)),
		define("trust", func(c *DeviceConfig) *Switch { return &c.Trust }, parseSwitch),
		define("spoofchk", func(c *DeviceConfig) *Switch { return &c.SpoofCheck }, parseSwitch),
		define("linkState", func(c *DeviceConfig) *string { return &c.LinkState }, parseChoice("auto", "enable", "disable")),
		define("minTxRate", func(c *DeviceConfig) *int32 { return &c.MinTxRate }, parseInt("rate", 1, maxRate)),
		define("maxTxRate", func(c *DeviceConfig) *int32 { return &c.MaxTxRate }, parseInt("rate", 1, maxRate)),
	}
}

// replacement explains what to use for a key of Cilium's driver or of sriov-cni, or returns "".
func replacement(key string) string {
	var advice string
	switch strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(key)) {
	case "ippool":
		advice = "use ipamNetwork, which names a NetworkAttachmentDefinition with the address range"
	case "networkconfig":
		advice = "use ipamNetwork for the addresses and routes, and vlan, interfaceSysctlIPv4 and interfaceSysctlIPv6 for the rest"
	case "rxqueue":
		advice = "a pod cannot share a NIC's queues; claim a VF or a whole NIC"
	case "linkstate":
		advice = "use linkState"
	case "mintxrate":
		advice = "use minTxRate"
	case "maxtxrate":
		advice = "use maxTxRate"
	default:
		return ""
	}
	return "not supported; " + advice
}

// parseChoice accepts one of the values in any case, or "".
func parseChoice(values ...string) func([]byte) (string, error) {
	return func(raw []byte) (string, error) {
		s, err := decode[string](raw, "a string")
		if s = strings.ToLower(s); err != nil || (s != "" && !slices.Contains(values, s)) {
			return "", fmt.Errorf("%s must be one of %q", abbreviate(string(raw)), values)
		}
		return s, nil
	}
}

func parseSwitch(raw []byte) (Switch, error) {
	switch string(raw) {
	case "true":
		return On, nil
	case "false":
		return Off, nil
	}
	s, err := parseChoice(string(On), string(Off))(raw)
	return Switch(s), err
}

func define[T any](key string, field func(*DeviceConfig) *T, parse func([]byte) (T, error)) parameter {
	return parameter{
		key: key,
		parse: func(c *DeviceConfig, raw []byte) (err error) {
			*field(c), err = parse(raw)
			return err
		},
		assign: func(to, from *DeviceConfig) { *field(to) = *field(from) },
	}
}

// decode rejects null, other types and unknown fields.
func decode[T any](raw []byte, want string) (value T, err error) {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if d.Decode(&value) != nil || string(raw) == "null" {
		err = fmt.Errorf("%s must be %s", abbreviate(string(raw)), want)
	}
	return value, err
}

// parseString takes a check that returns why a value is invalid, or "".
func parseString(check func(string) string) func([]byte) (string, error) {
	return func(raw []byte) (string, error) {
		s, err := decode[string](raw, "a string")
		if reason := check(s); err == nil && reason != "" {
			err = fmt.Errorf("%q %s", abbreviate(s), reason)
		}
		return s, err
	}
}

func parseInt(what string, low, high int64) func([]byte) (int32, error) {
	return func(raw []byte) (int32, error) {
		n, err := strconv.ParseInt(string(raw), 10, 32)
		switch {
		case errors.Is(err, strconv.ErrSyntax):
			return 0, fmt.Errorf("%s must be an integer", abbreviate(string(raw)))
		case n != 0 && (n < low || n > high):
			return 0, fmt.Errorf("%s is out of range; use %d to %d, or 0 to leave the %s unchanged", abbreviate(string(raw)), low, high, what)
		}
		return int32(n), nil
	}
}

func oneOf(values ...string) func(string) string {
	return func(s string) string {
		if slices.Contains(values, s) {
			return ""
		}
		return fmt.Sprintf("is not supported; use %q", values[0])
	}
}

func checkMAC(s string) string {
	mac, err := net.ParseMAC(s)
	if s == "" || (err == nil && len(mac) == 6 && mac[0]&1 == 0 && [6]byte(mac) != [6]byte{}) {
		return ""
	}
	return "must be a unicast Ethernet address, such as 02:00:00:00:00:01"
}

func checkNetworkName(s string) string {
	namespace, name, qualified := strings.Cut(s, "/")
	if !qualified {
		namespace, name = "default", s
	}
	if s == "" || len(validation.IsDNS1123Label(namespace))+len(validation.IsDNS1123Subdomain(name)) == 0 {
		return ""
	}
	return "must be the name or namespace/name of a NetworkAttachmentDefinition"
}

// addressLike accepts interface addresses of the example's family.
func addressLike(example string) func(string) string {
	return func(s string) string {
		p, err := netip.ParsePrefix(s)
		if s == "" || (err == nil && unicastLike(p.Addr(), netip.MustParsePrefix(example).Addr())) {
			return ""
		}
		return "must be a unicast address with a prefix length, such as " + example
	}
}

func unicastLike(a, family netip.Addr) bool {
	return a.Is4() == family.Is4() && !a.Is4In6() && a.Zone() == "" && (a.IsGlobalUnicast() || a.IsLinkLocalUnicast())
}

func parseRoutes(raw []byte) (*Routes, error) {
	routes, err := decode[Routes](raw, "a list of objects with destination and an optional gateway")
	if err != nil {
		return nil, err
	}
	if len(routes) > maxItems {
		return nil, fmt.Errorf("has %d entries, the limit is %d", len(routes), maxItems)
	}
	for _, r := range routes {
		to, err := netip.ParsePrefix(r.Destination)
		if err != nil || to != to.Masked() || to.Addr().Is4In6() {
			return nil, fmt.Errorf("destination %q must be a network address, such as 198.51.100.0/24", abbreviate(r.Destination))
		}
		if via, err := netip.ParseAddr(r.Gateway); r.Gateway != "" && (err != nil || !unicastLike(via, to.Addr())) {
			return nil, fmt.Errorf("gateway %q must be a unicast address of the same family as %s", abbreviate(r.Gateway), to)
		}
	}
	return &routes, nil
}

func parseSysctls(raw []byte) (*Sysctls, error) {
	all, err := decode[Sysctls](raw, `an object with string values, such as {"forwarding": "1"}`)
	if err != nil {
		return nil, err
	}
	if len(all) > maxItems {
		return nil, fmt.Errorf("has %d entries, the limit is %d", len(all), maxItems)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		// Without dots and slashes, a name cannot leave the interface's directory.
		if name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") != "" {
			return nil, fmt.Errorf("%q must be the last part of a per-interface sysctl name, such as forwarding", abbreviate(name))
		}
		if name == "stable_secret" {
			if secret, err := netip.ParseAddr(all[name]); err != nil || !secret.Is6() {
				return nil, errors.New("the value of stable_secret must have the form of an IPv6 address")
			}
		} else if _, err := strconv.ParseInt(all[name], 10, 64); err != nil {
			return nil, fmt.Errorf("value %q of %s must be an integer", abbreviate(all[name]), abbreviate(name))
		}
	}
	return &all, nil
}

// Items returns the routes. The receiver may be nil.
func (r *Routes) Items() []Route {
	if r == nil {
		return nil
	}
	return *r
}

// Items returns the sysctls. The receiver may be nil.
func (s *Sysctls) Items() map[string]string {
	if s == nil {
		return nil
	}
	return *s
}

// LinkParameter returns the key of a parameter that is set and needs a network interface, or "".
func (c DeviceConfig) LinkParameter() string {
	switch {
	case c.PodIfName != "":
		return "podIfName"
	case c.MTU != 0:
		return "mtu"
	case c.IPv4Addr != "":
		return "ipv4Addr"
	case c.IPv6Addr != "":
		return "ipv6Addr"
	case c.IPAMNetwork != "":
		return "ipamNetwork"
	case len(c.Routes.Items()) > 0:
		return "routes"
	case c.SourceRouting == On:
		return "sourceRouting"
	case len(c.InterfaceSysctlIPv4.Items()) > 0:
		return "interfaceSysctlIPv4"
	case len(c.InterfaceSysctlIPv6.Items()) > 0:
		return "interfaceSysctlIPv6"
	}
	return ""
}

// checkCombination rejects valid values that contradict each other.
func (c DeviceConfig) checkCombination() error {
	sysctls := len(c.InterfaceSysctlIPv4.Items()) + len(c.InterfaceSysctlIPv6.Items())
	switch {
	case c.Driver != "" && c.LinkParameter() != "":
		return &ParameterError{Key: c.LinkParameter(), Text: "cannot be used with driver vfio-pci, which has no network interface"}
	case c.usesIPv6() && c.MTU != 0 && c.MTU < minIPv6MTU:
		return &ParameterError{Key: "mtu", Text: "must be at least 1280 with an IPv6 address, route or sysctl"}
	case c.IPv6Addr != "" && c.InterfaceSysctlIPv6.Items()["disable_ipv6"] == "1":
		return &ParameterError{Key: "ipv6Addr", Text: "cannot be used with the sysctl disable_ipv6"}
	case c.MaxTxRate != 0 && c.MinTxRate > c.MaxTxRate:
		return &ParameterError{Key: "minTxRate", Text: "must not exceed maxTxRate"}
	case sysctls > 0 && slices.Contains([]string{"all", "default"}, c.PodIfName):
		return &ParameterError{Key: "podIfName", Text: "must not be all or default, whose sysctls affect other interfaces"}
	}
	if c.IPAMNetwork != "" { // a gateway may be in one of its subnets
		return nil
	}
	if err := c.checkGateways(c.IPv4Addr); err != nil {
		return err
	}
	return c.checkGateways(c.IPv6Addr)
}

func (c DeviceConfig) usesIPv6() bool {
	return c.IPv6Addr != "" || len(c.InterfaceSysctlIPv6.Items()) > 0 ||
		slices.ContainsFunc(c.Routes.Items(), func(r Route) bool { return strings.Contains(r.Destination, ":") })
}

// checkGateways requires the gateways of an address's family to be its neighbours.
// A /32 or /128, as some clouds assign, can use any gateway.
func (c DeviceConfig) checkGateways(address string) error {
	subnet, _ := netip.ParsePrefix(address) // invalid only if unset
	for _, r := range c.Routes.Items() {
		via, err := netip.ParseAddr(r.Gateway)
		if err != nil || via.BitLen() != subnet.Addr().BitLen() {
			continue
		}
		if via == subnet.Addr() || (!subnet.Contains(via) && !subnet.IsSingleIP() && !via.IsLinkLocalUnicast()) {
			return &ParameterError{Key: "routes", Text: fmt.Sprintf("gateway %s must be another address in the subnet of %s", via, subnet)}
		}
	}
	return nil
}
