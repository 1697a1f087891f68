// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
)

// DeviceConfig holds the merged opaque parameters of a DeviceClass and a ResourceClaim. Its JSON is
// the Config in the claim's status entry.
type DeviceConfig struct {
	// PodIfName is the interface name in the pod. Empty keeps the host name.
	PodIfName string `json:"podIfName,omitempty"`
	// VLAN is the VF's port VLAN, 1 to 4094. 0 leaves it unchanged.
	VLAN int32 `json:"vlan,omitempty"`
	// MAC is the device's unicast Ethernet address.
	MAC string `json:"mac,omitempty"`
	// MTU is the link's MTU.
	MTU int32 `json:"mtu,omitempty"`
	// IPv4Addr and IPv6Addr are the link's addresses in CIDR notation.
	IPv4Addr string `json:"ipv4Addr,omitempty"`
	IPv6Addr string `json:"ipv6Addr,omitempty"`
	// IPAMNetwork names a NetworkAttachmentDefinition, as name or namespace/name, whose ipam section
	// provides further addresses and routes.
	IPAMNetwork string `json:"ipamNetwork,omitempty"`
	// Routes go through the link. Collections are pointers to keep DeviceConfig comparable.
	Routes *Routes `json:"routes,omitempty"`
	// InterfaceSysctlIPv4 and InterfaceSysctlIPv6 are set below net.<family>.conf.<link> in the pod.
	InterfaceSysctlIPv4 *Sysctls `json:"interfaceSysctlIPv4,omitempty"`
	InterfaceSysctlIPv6 *Sysctls `json:"interfaceSysctlIPv6,omitempty"`
	// Driver is DriverVFIO to bind the VF for DPDK or a VM. The pool must have AllowVFIO.
	Driver string `json:"driver,omitempty"`
	// VhostNet adds /dev/vhost-net and /dev/net/tun. The pool must have AllowVFIO.
	VhostNet bool `json:"vhostNet,omitempty"`
	// VLANQoS is the 802.1p priority of VLAN, 0 to 7.
	VLANQoS int32 `json:"vlanQoS,omitempty"`
	// VLANProto is the protocol of VLAN: VLANProto8021Q, the default, or VLANProto8021AD.
	VLANProto string `json:"vlanProto,omitempty"`
	// Trust lets the VF change its MAC and become promiscuous. On needs AllowTrust on the pool.
	Trust Switch `json:"trust,omitempty"`
	// SpoofCheck drops frames with another source MAC. Off needs AllowTrust on the pool.
	SpoofCheck Switch `json:"spoofchk,omitempty"`
	// LinkState is the VF's carrier: "auto" follows the PF, "enable" and "disable" do not.
	LinkState string `json:"linkState,omitempty"`
	// MinTxRate and MaxTxRate are the VF's guaranteed and highest transmit rates, in Mbit/s.
	MinTxRate int32 `json:"minTxRate,omitempty"`
	MaxTxRate int32 `json:"maxTxRate,omitempty"`
	// SourceRouting gives the link a routing table for the packets from its addresses. If it is empty, the link
	// gets one if another claimed device of the pod has one of its subnets or destinations.
	SourceRouting Switch `json:"sourceRouting,omitempty"`
}

// Switch is On, Off, or empty to leave a setting unchanged.
type Switch string

// The values of a Switch. Parameters also accept true and false, which is how YAML reads them unquoted.
const (
	On  Switch = "on"
	Off Switch = "off"
)

// The values of DeviceConfig.VLANProto.
const (
	VLANProto8021Q  = "802.1q"
	VLANProto8021AD = "802.1ad"
)

// MaxVLAN is the highest valid VLAN ID.
const MaxVLAN = 4094

// PodIfNamePrefix is reserved for Cilium's interfaces and not allowed in podIfName.
const PodIfNamePrefix = "cilium_"

// ParameterError describes an invalid opaque parameter.
//
// +kubebuilder:object:generate=false
type ParameterError struct {
	Key  string // empty if the whole object is invalid
	Text string
}

func (e *ParameterError) Error() string {
	if e.Key == "" {
		return "parameters: " + e.Text
	}
	return e.Key + ": " + e.Text
}

// EntryError identifies the invalid entry in a call to Merge.
//
// +kubebuilder:object:generate=false
type EntryError struct {
	Entry int // index
	Err   error
}

func (e *EntryError) Error() string {
	return fmt.Sprintf("entry %d: %s", e.Entry, strings.ReplaceAll(e.Err.Error(), "\n", "; "))
}

// Unwrap returns the cause.
func (e *EntryError) Unwrap() error { return e.Err }

// ParseParameters parses one JSON object of opaque parameters. It rejects unknown, duplicate and
// wrongly capitalized keys, so that a typo cannot silently drop a setting. apiVersion and kind are
// optional. The error joins up to MaxFaults *ParameterError values.
func ParseParameters(raw []byte) (DeviceConfig, error) { return Merge([][]byte{raw}) }

// Merge parses entries in order, DeviceClass entries first. For each key the last value wins, and a
// zero value such as "vlan": 0 cancels an earlier one. Overridden entries must be valid too. With
// several entries, the error joins *EntryError values.
func Merge(entries [][]byte) (DeviceConfig, error) {
	var c DeviceConfig
	var errs []error
	for i, raw := range entries {
		p, err := ReadParameters(raw)
		if err != nil && len(entries) > 1 {
			err = &EntryError{Entry: i, Err: err}
		}
		errs = append(errs, err)
		p.Over(&c)
	}
	if err := errors.Join(errs...); err != nil {
		return DeviceConfig{}, err
	}
	return c, nil
}

// Parameters is one parsed entry. It distinguishes absent keys from zero values.
//
// +kubebuilder:object:generate=false
type Parameters struct {
	values  DeviceConfig
	present uint // bit i is set if the entry has parameters()[i]
}

// MaxFaults limits the errors reported per entry, which bounds the cost of rejecting it.
const MaxFaults = 8

// ReadParameters parses one entry like ParseParameters. Use Over to apply it to any number of devices.
func ReadParameters(raw []byte) (Parameters, error) {
	var p Parameters
	all, err := members(raw)
	if err != nil {
		return p, err
	}
	var errs []error
	seen := make(map[string]bool, min(len(all), 2*MaxFaults))
	for _, m := range all {
		err := p.set(m)
		if seen[m.key] {
			err = &ParameterError{Key: abbreviate(m.key), Text: "duplicate key"}
		}
		seen[m.key] = true
		if err == nil {
			continue
		}
		if len(errs) == MaxFaults {
			errs = append(errs, &ParameterError{Text: "further errors omitted"})
			break
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return p, p.values.checkCombination()
	}
	return p, errors.Join(errs...)
}

// Over overwrites the fields of c that the entry sets.
func (p Parameters) Over(c *DeviceConfig) {
	for i, param := range parameters() {
		if p.present&(1<<i) != 0 {
			param.assign(c, &p.values)
		}
	}
}

// ParseStored decodes the Config of a status entry written by any version of Weft or Cilium. It
// ignores unknown keys and case, accepts empty input and null, and does not validate values, because
// the device must be released regardless.
func ParseStored(raw []byte) (DeviceConfig, error) {
	var c DeviceConfig
	if len(bytes.TrimSpace(raw)) == 0 {
		return c, nil
	}
	if json.Unmarshal(raw, &c) == nil {
		return c, nil
	}
	// Cilium versions differ in the types of the other keys, which a release does not need.
	var basic struct {
		PodIfName string
		VLAN      int32
	}
	if err := json.Unmarshal(raw, &basic); err != nil {
		return DeviceConfig{}, fmt.Errorf("read stored device configuration: %w", err)
	}
	return DeviceConfig{PodIfName: basic.PodIfName, VLAN: basic.VLAN}, nil
}

// Validate checks merged parameters. It returns the errors of ParseParameters, and also requires keys
// that a single entry may leave to another.
func (c DeviceConfig) Validate() error {
	raw, err := json.Marshal(c)
	if err == nil {
		_, err = ReadParameters(raw)
	}
	switch {
	case err != nil || c.VLAN != 0:
	case c.VLANQoS != 0:
		err = &ParameterError{Key: "vlanQoS", Text: "needs the parameter vlan"}
	case c.VLANProto == VLANProto8021AD:
		err = &ParameterError{Key: "vlanProto", Text: "needs the parameter vlan"}
	}
	return err
}

// member is one key of an object and its value.
type member struct {
	key string
	raw json.RawMessage
}

// members returns an object's members in order, including duplicates, which json.Unmarshal would hide.
func members(raw []byte) ([]member, error) {
	if len(bytes.TrimSpace(raw)) == 0 {
		return nil, &ParameterError{Text: "must not be empty; use {}"}
	}

	d := json.NewDecoder(bytes.NewReader(raw))
	open, err := d.Token()
	if err != nil {
		return nil, syntaxError(err)
	}
	if open != json.Delim('{') {
		return nil, &ParameterError{Text: "must be a JSON object"}
	}

	var all []member
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, syntaxError(err)
		}
		m := member{key: fmt.Sprint(key)} // object keys are always strings
		if err := d.Decode(&m.raw); err != nil {
			return nil, syntaxError(err)
		}
		all = append(all, m)
	}

	if _, err := d.Token(); err != nil {
		return nil, syntaxError(err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, &ParameterError{Text: "unexpected data after the JSON object"}
	}
	return all, nil
}

func syntaxError(err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return &ParameterError{Text: fmt.Sprintf("invalid JSON: %v", err)}
}

func (p *Parameters) set(m member) error {
	text := cmp.Or(replacement(m.key), "unknown parameter")
	for i, param := range parameters() {
		if param.key == m.key {
			if err := param.parse(&p.values, m.raw); err != nil {
				return &ParameterError{Key: m.key, Text: err.Error()}
			}
			p.present |= 1 << i
			return nil
		}
		if strings.EqualFold(param.key, m.key) {
			text = "unknown parameter; the correct spelling is " + param.key
		}
	}
	return &ParameterError{Key: abbreviate(m.key), Text: text}
}

// InEveryPod reports whether every pod already has an interface with this name.
func InEveryPod(name string) bool { return name == "lo" || name == "eth0" }

// checkPodIfName returns why a name is invalid, or "".
func checkPodIfName(name string) string {
	switch {
	case name == "":
		return ""
	case len(name) > maxIfName:
		return fmt.Sprintf("is %d bytes, the limit for interface names is %d", len(name), maxIfName)
	case name == "." || name == "..":
		return "is not a valid interface name"
	case InEveryPod(name):
		return "already exists in every pod"
	case strings.HasPrefix(name, PodIfNamePrefix):
		return "must not start with the reserved prefix " + PodIfNamePrefix
	}
	for _, r := range name {
		if !strings.ContainsRune("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-", r) {
			return "must contain only letters, digits, dots, underscores and hyphens"
		}
	}
	return ""
}

// abbreviate makes user input short and printable for error messages.
func abbreviate(s string) string {
	const limit = 64
	if len(s) > limit {
		s = s[:limit] + "…"
	}
	return strings.ToValidUTF8(s, "?")
}
