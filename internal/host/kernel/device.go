// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel

import (
	"cmp"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// Namespace identifies a network namespace. The zero value is the process's own, normally the host's.
type Namespace struct {
	Path string `json:"path,omitempty"` // a bind mount, or /proc/<pid>/ns/net
	// ID is the namespace's inode. If it is set and Path has another one, operations fail with
	// fs.ErrNotExist.
	ID uint64 `json:"id,omitempty"`
}

// LinkState is the link configuration that Restore applies.
type LinkState struct {
	Name     string           `json:"name"`
	AltNames []string         `json:"altNames,omitempty"`
	MAC      net.HardwareAddr `json:"mac,omitempty"`
	MTU      int              `json:"mtu,omitempty"`
	Up       bool             `json:"up,omitempty"`
	Flags    *LinkFlags       `json:"flags,omitempty"` // nil leaves them unchanged
	XDP      uint32           `json:"xdp,omitempty"`   // a program with another ID is detached
}

// LinkFlags are the flags that a link keeps when it changes namespace.
// The zero value is an Ethernet NIC's default.
type LinkFlags struct {
	Promisc     bool `json:"promisc,omitempty"`
	AllMulti    bool `json:"allMulti,omitempty"`
	NoARP       bool `json:"noARP,omitempty"`
	NoMulticast bool `json:"noMulticast,omitempty"`
}

// VF holds the settings that a PF stores for one virtual function.
type VF struct {
	ID    int              `json:"id"`
	MAC   net.HardwareAddr `json:"mac,omitempty"` // all zero or empty: the PF set none
	VLAN  int              `json:"vlan"`          // 0: none
	QoS   int              `json:"qos"`
	QinQ  bool             `json:"qinq,omitempty"`  // the VLAN protocol is 802.1ad, not 802.1Q
	Trust *bool            `json:"trust,omitempty"` // nil if the driver does not report it
	Spoof *bool            `json:"spoof,omitempty"` // nil if the driver does not report it

	LinkState VFLinkState `json:"linkState,omitempty"`
	MinTxRate int         `json:"minTxRate,omitempty"` // Mbit/s; 0: none
	MaxTxRate int         `json:"maxTxRate,omitempty"`
}

// VFLinkState is IFLA_VF_LINK_STATE.
type VFLinkState uint32

// The link states of a VF.
const (
	VFLinkAuto VFLinkState = iota // follows the PF
	VFLinkEnable
	VFLinkDisable
)

// NoVLAN is how ConnectX-3 reports VLAN 0. It rejects this value as input.
const NoVLAN = 4095

// VFChange is a partial update of a VF. Nil fields are unchanged, except that VLAN 0 also clears the
// QoS.
type VFChange struct {
	MAC   net.HardwareAddr // all zero clears the administrative MAC
	VLAN  *int             // 0 to 4094; 0 clears it
	QoS   *int             // 0 to 7
	QinQ  bool             // use 802.1ad; applies only together with VLAN
	Trust *bool
	Spoof *bool

	LinkState            *VFLinkState
	MinTxRate, MaxTxRate *int
}

// Apply returns a VF's settings after the change.
func (c VFChange) Apply(vf VF) VF {
	if c.MAC != nil {
		vf.MAC = c.MAC
	}
	if c.VLAN != nil {
		vf.VLAN = *c.VLAN
		vf.QinQ = c.QinQ
		if vf.VLAN == 0 {
			vf.QoS = 0
			vf.QinQ = false
		}
	}
	vf.QoS = *cmp.Or(c.QoS, &vf.QoS)
	vf.Trust, vf.Spoof = cmp.Or(c.Trust, vf.Trust), cmp.Or(c.Spoof, vf.Spoof)
	vf.LinkState = *cmp.Or(c.LinkState, &vf.LinkState)
	vf.MinTxRate, vf.MaxTxRate = *cmp.Or(c.MinTxRate, &vf.MinTxRate), *cmp.Or(c.MaxTxRate, &vf.MaxTxRate)
	return vf
}

// StateOf captures a link's state for Restore.
func StateOf(l Link) LinkState {
	return LinkState{Name: l.Name, AltNames: l.AltNames, MAC: l.MAC, MTU: l.MTU, Up: l.Up, Flags: &l.Flags, XDP: l.XDP}
}

// Validate rejects out-of-range values.
func (c VFChange) Validate() error {
	const maxVLAN, maxQoS, macLen = 4094, 7, 6
	switch {
	case c.VLAN != nil && (*c.VLAN < 0 || *c.VLAN > maxVLAN):
		return fmt.Errorf("VLAN %d: %w", *c.VLAN, unix.EINVAL)
	case c.QoS != nil && (*c.QoS < 0 || *c.QoS > maxQoS):
		return fmt.Errorf("QoS %d: %w", *c.QoS, unix.EINVAL)
	case c.MAC != nil && len(c.MAC) != macLen:
		return fmt.Errorf("address %s: %w", c.MAC, unix.EINVAL)
	}
	return nil
}
