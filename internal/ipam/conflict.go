// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"net/netip"
	"strings"

	"github.com/weftnet/weft/internal/cause"
)

// Conflict is an address for which another host answered a probe.
type Conflict struct {
	Address netip.Addr `json:"address"`
	MAC     string     `json:"mac"`
}

const usedBy = " is already used by the host with MAC "

// Error names the address and its user.
func (c Conflict) Error() string { return "address " + c.Address.String() + usedBy + c.MAC }

// Mark marks an error that reports the conflict, and whose text ends with remedy.
func (c Conflict) Mark(err error, remedy string) error {
	return cause.Detail{Cause: cause.AddressInUse, Address: c.Address.String(), Remedy: remedy}.Mark(err)
}

// FindConflict returns the Conflict for addr that an error message quotes. The message is all that
// delegates reliably pass on from their IPAM plugin.
func FindConflict(message string, addr netip.Addr) (Conflict, bool) {
	_, rest, _ := strings.Cut(message, Conflict{Address: addr}.Error())
	const length = len("00:00:00:00:00:00")
	if len(rest) < length || strings.Trim(rest[:length], "0123456789abcdef:") != "" {
		return Conflict{}, false
	}
	return Conflict{addr, rest[:length]}, true
}
