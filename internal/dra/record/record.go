// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package record

import (
	"encoding/json"
	"net/netip"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/internal/ipam"
)

// Claim is the intent to prepare a claim. Its phases index Devices.
type Claim struct {
	Namespace string   `json:"namespace"`
	Name      string   `json:"name"`
	UID       string   `json:"uid"`
	PodUIDs   []string `json:"podUIDs"`           // the pod that the claim is prepared for
	PodName   string   `json:"podName,omitempty"` // set if a device has a Lease
	Driver    string   `json:"driver"`
	Devices   []Device `json:"devices"`
	// Kept means that the kubelet may consider the claim prepared, before a reboot or by another
	// driver. Recovery then finishes a partial setup instead of undoing it.
	Kept bool `json:"kept,omitempty"`
}

// Offered is a phase of a whole Claim. It is written before a NAD's plugin can get one of the claim's VFs. Releases
// that do not know it ignore it.
const Offered journal.Op = "offered"

// Prepared is the result stored in a device's done phase.
type Prepared struct {
	Dev    json.RawMessage `json:"dev"`              // the device as it was prepared
	IfName string          `json:"ifName,omitempty"` // for the claim status
	MAC    string          `json:"mac,omitempty"`
}

// Device is one allocation result and the data needed to undo its setup.
type Device struct {
	Request string                `json:"request"`
	Pool    string                `json:"pool"`      // the configured name
	Slice   string                `json:"slicePool"` // the name in ResourceSlices and results
	Name    string                `json:"name"`      // in the ResourceSlice
	ShareID string                `json:"shareID,omitempty"`
	Manager string                `json:"manager"`
	Dev     json.RawMessage       `json:"dev"` // the device before Setup
	Config  v2alpha1.DeviceConfig `json:"config"`
	Saved   json.RawMessage       `json:"saved,omitempty"` // result of Manager.Inspect
	// Lease and Addressing belong to Config.IPAMNetwork. An adopted device has no Lease.
	Lease      *Lease     `json:"lease,omitempty"`
	Addressing Addressing `json:"addressing,omitzero"`
}

// Lease is a request for addresses, with its tokens.
type Lease struct {
	Request ipam.Request `json:"request"`
	Result  *ipam.Result `json:"result,omitempty"` // nil until it is answered
}

// Addressing holds the settings that a link gets from a network. Addrs is empty until they are leased.
type Addressing struct {
	Addrs  []netip.Prefix       `json:"addrs,omitempty"`
	Routes []kernel.StaticRoute `json:"routes,omitempty"`
}

// Handover is the intent to move links into a sandbox. Its phases index Links.
type Handover struct {
	PodUID    string           `json:"podUID"`
	SandboxID string           `json:"sandboxID"`
	Namespace kernel.Namespace `json:"namespace"`
	Links     []Link           `json:"links"`
	// Salvaged marks a record rebuilt from a corrupt one. Every link counts as attempted, even without
	// a phase.
	Salvaged bool `json:"salvaged,omitempty"`
	// Silent is set if the pod was the target of a VM's migration.
	Silent bool `json:"silent,omitempty"`
}

// Link is one link of a hand-over.
type Link struct {
	ClaimUID string           `json:"claimUID"`
	Pool     string           `json:"pool"`
	Device   string           `json:"device"`
	ShareID  string           `json:"shareID,omitempty"`
	Manager  string           `json:"manager"`
	Dev      json.RawMessage  `json:"dev"`
	Saved    json.RawMessage  `json:"saved,omitempty"`
	PCI      pci.Addr         `json:"pci,omitempty"` // empty for virtual links
	Index    int              `json:"index"`         // ifindex on the host
	Home     kernel.LinkState `json:"home"`          // state to restore on the host
	PodName  string           `json:"podName"`       // interface name in the pod
}
