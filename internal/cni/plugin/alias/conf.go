// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package alias

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/ipam"
)

// StandInType is the IPAM type with which this program repeats the result of another IPAM plugin. It is the binary's
// own name, because weft-ipam is installed only with IPAM.
const StandInType = "weft-cni"

// resultVersion is the CNI version of a Result.
const resultVersion = "1.1.0"

// Conf is the ipam section through which a plugin passes a finished result to this program.
type Conf struct {
	Type   string  `json:"type"`
	Result *Result `json:"result,omitempty"`
	// Probe asks for the thorough check of all addresses.
	Probe bool `json:"probe,omitempty"`
	// Picked has the addresses for the default check.
	Picked ipam.Picks `json:"picked,omitempty"`
	// StayUp leaves the link up after the default check.
	StayUp bool `json:"stayUp,omitempty"`
	// Contested has the addresses that a pod on a failed node may still have.
	Contested []netip.Addr `json:"contested,omitempty"`
	// Discard makes the link discard all frames. The caller ends that when the plugin has returned.
	Discard bool `json:"discard,omitempty"`
	// Hurry shortens duplicate address detection. The caller ends that when the network's plugins have returned.
	Hurry    bool     `json:"hurry,omitempty"`
	Handback Handback `json:"handback,omitzero"`
}

// In returns a copy of n in which plugin i has conf as its ipam section.
func (conf Conf) In(n netconf.Network, i int) (netconf.Network, error) {
	section, err := json.Marshal(conf)
	if err != nil {
		return n, err
	}
	o, err := netconf.ParseObject(n.Plugins[i].Conf)
	if err != nil {
		return n, err
	}
	for _, key := range o.Keys() {
		if strings.EqualFold(key, "ipam") { // plugins ignore the case of keys
			o.Delete(key)
		}
	}
	o.Set("ipam", section)

	n.Plugins = slices.Clone(n.Plugins)
	n.Plugins[i].IPAM = conf.Type
	n.Plugins[i].Conf = o.Bytes()
	return n, nil
}

// Result is a CNI IPAM result.
type Result struct {
	CNIVersion string          `json:"cniVersion"`
	IPs        []ipam.Address  `json:"ips,omitempty"`
	Routes     json.RawMessage `json:"routes,omitempty"`
	DNS        json.RawMessage `json:"dns,omitempty"`
}

// NewResult returns the result with the given addresses, and a request's routes and DNS settings.
func NewResult(ips []ipam.Address, r *ipam.Request) *Result {
	return &Result{CNIVersion: resultVersion, IPs: ips, Routes: r.Routes, DNS: r.DNS}
}

// ResultOf returns the addresses, routes and DNS settings of a plugin's result.
func ResultOf(r *results.Result) *Result {
	result := &Result{CNIVersion: resultVersion}
	for _, ip := range r.Current.IPs {
		address, _ := netip.ParsePrefix(ip.Address.String()) // Parse has validated it
		gateway, _ := netip.AddrFromSlice(ip.Gateway)
		result.IPs = append(result.IPs, ipam.Address{Address: address, Gateway: gateway.Unmap()})
	}
	result.Routes, _ = json.Marshal(r.Current.Routes) // cannot fail: they were decoded from JSON
	result.DNS, _ = json.Marshal(r.Current.DNS)
	return result
}

func (result *Result) encode(cniVersion string) ([]byte, error) {
	out, err := json.Marshal(result)
	if err != nil {
		return nil, err
	}
	return results.Convert(out, cniVersion)
}
