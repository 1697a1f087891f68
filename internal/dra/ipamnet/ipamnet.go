// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package ipamnet interprets the claim parameter ipamNetwork: which NetworkAttachmentDefinition (NAD)
// it names, whether the claim may use that NAD, and which addresses to request.
//
// It does no I/O, so that Prepare and weft lint apply the same rules.
package ipamnet

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/ipam"
)

// ErrSticky refuses a device without podIfName on a network with sticky addresses.
var ErrSticky = errors.New("the network sets ipam.sticky, which needs a fixed interface name in the pod; set podIfName")

// Isolation holds the CNI keys namespaceIsolation and globalNamespaces.
type Isolation struct {
	Enabled bool
	Global  []string
}

// Resolve returns the NAD that a claim in namespace own refers to, or an error if it may not use it.
func (i Isolation) Resolve(own, ref string) (namespace, name string, err error) {
	namespace, name, qualified := strings.Cut(ref, "/")
	if !qualified {
		return own, ref, nil
	}
	if i.Enabled && namespace != own && !slices.Contains(i.Global, namespace) {
		err = fmt.Errorf("namespaceIsolation forbids claims in namespace %q to use networks in %q; "+
			"add that namespace to globalNamespaces or use a network in the claim's namespace", own, namespace)
	}
	return namespace, name, err
}

// Request is RequestOn for checks that know no node. Its result must not be allocated.
func Request(network, config string, device v2alpha1.DeviceConfig) (ipam.Request, error) {
	return request(network, config, device, func(c *ipam.Config) (*ipam.Config, error) {
		return c.ForAnyNode(), nil
	})
}

// RequestOn returns the request, without interface and tokens, for a device with the given parameters.
// network is the NAD's namespace/name and config its spec.config. nodeLabels is called only if the NAD needs them.
func RequestOn(nodeLabels func() (map[string]string, error), network, config string, device v2alpha1.DeviceConfig) (ipam.Request, error) {
	return request(network, config, device, func(c *ipam.Config) (*ipam.Config, error) {
		labels, err := nodeLabels()
		if err != nil {
			return nil, err
		}
		if c, err = c.ForNode(labels); err == nil && ambiguousRoute(c) {
			err = errAmbiguousRoute
		}
		return c, err
	})
}

// locator resolves a configuration whose ranges or routes depend on the node.
type locator func(*ipam.Config) (*ipam.Config, error)

var errAmbiguousRoute = errors.New("ipam.ranges has a list with several gateways, so for claims each of ipam.routes needs a gw")

func request(network, config string, device v2alpha1.DeviceConfig, locate locator) (ipam.Request, error) {
	r, err := parse([]byte(config), nextHops(device), locate)
	if err == nil {
		err = checkIPv6(r, device)
	}
	if err != nil {
		return r, fmt.Errorf("NetworkAttachmentDefinition %s: %w", network, err)
	}
	var named struct{ Name string }
	_ = json.Unmarshal([]byte(config), &named) // the name is optional
	r.Network = network
	r.CNIName = named.Name
	if r.CNIName == "" {
		_, r.CNIName, _ = strings.Cut(network, "/")
	}
	return r, nil
}

// parse rejects configurations that can depend on a flat file, which only the CNI plugin can read.
// Ignoring its network_name would lease an address twice.
func parse(config []byte, routers []ipam.Router, locate locator) (ipam.Request, error) {
	all, err := ipam.ParseNetwork(config, nil)
	switch {
	case err != nil:
	case len(all) != 1 || all[0].Type != ipam.Type:
		err = errors.New("spec.config must have exactly one plugin with ipam.type " + ipam.Type)
	case all[0].Path != "":
		err = errors.New("ipam.configuration_path is not supported for claims; move the file's keys into spec.config")
	case len(all[0].Ranges) == 0:
		err = errors.New("ipam.range is missing; for a fixed address, use the claim parameter ipv4Addr or ipv6Addr")
	case len(all[0].Selectors()) > 0:
		own, err := locate(all[0])
		if err != nil {
			return ipam.Request{}, err
		}
		return own.Request(nil, nil, routers...)
	case ambiguousRoute(all[0]):
		err = errAmbiguousRoute
	default:
		return all[0].Request(nil, nil, routers...)
	}
	return ipam.Request{}, err
}

// ambiguousRoute reports whether a route's next hop depends on the address, which a claim gets only
// after its routes are recorded.
func ambiguousRoute(c *ipam.Config) bool {
	type route struct{ GW string }
	var routes []route
	_ = json.Unmarshal(c.Routes, &routes) // validated, or empty
	return slices.Contains(routes, route{}) && slices.ContainsFunc(c.Ranges, func(r ipam.Range) bool { return len(r.Parts) > 0 })
}

func nextHops(device v2alpha1.DeviceConfig) (all []ipam.Router) {
	for _, r := range device.Routes.Items() {
		if via, err := netip.ParseAddr(r.Gateway); err == nil {
			all = append(all, ipam.Router{Field: "routes", Addr: via})
		}
	}
	return all
}

func checkIPv6(r ipam.Request, device v2alpha1.DeviceConfig) error {
	const minMTU = 1280
	disabled := (device.MTU != 0 && device.MTU < minMTU) || device.InterfaceSysctlIPv6.Items()["disable_ipv6"] == "1"
	if disabled && slices.ContainsFunc(r.Ranges, func(from ipam.Range) bool { return from.Subnet.Addr().Is6() }) {
		return errors.New("its IPv6 range cannot be used with an mtu below 1280 or the sysctl disable_ipv6")
	}
	return nil
}
