// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package record

import (
	"cmp"
	"errors"
	"io/fs"
	"net/netip"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam"
)

// Allocated is the phase whose Result is an attachment's ipam.Result. It precedes the first plugin.
const Allocated journal.Op = "allocated"

// UnknownBoot is the boot ID of a record that was rebuilt from a corrupt one.
const UnknownBoot = "unknown"

// EarlierBoot reports whether the node has certainly rebooted since the record was written. boot is
// the current boot ID.
func (s *Sandbox) EarlierBoot(boot string) bool {
	written := cmp.Or(s.FormerBoot, s.Boot)
	return written != boot && written != UnknownBoot && written != "" && boot != ""
}

// RebuiltAndAlive reports whether the record was rebuilt from a corrupt one of this boot, and no cleanup has begun.
// Its pod may then be running, although the record has lost the end of its ADD.
func (s *Sandbox) RebuiltAndAlive(boot string) bool {
	return s.Boot == UnknownBoot && s.FormerBoot == boot && s.Cleanups == 0
}

// ReadToken reads a record from disk and returns the state of a token that addr was leased with. After
// an error, the lease must be kept.
func ReadToken(store *journal.Store, key journal.Key, boot, token string, addr netip.Addr) (ipam.TokenState, error) {
	st, err := store.Read(key)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return ipam.TokenLive, err
	}
	if len(st.Intents) > 0 {
		s, err := Decode(st, boot)
		if err != nil {
			return ipam.TokenLive, err
		}
		if state := s.TokenState(boot, token, addr); state != ipam.TokenAbsent {
			return state, nil
		}
	}
	// A record appears in the quarantine before it leaves the store, so this order cannot miss it.
	switch lost, err := store.Quarantined(key); {
	case err != nil:
		return ipam.TokenLive, err
	case lost:
		return ipam.TokenLost, nil
	}
	return ipam.TokenAbsent, nil
}

// TokenState returns the state of a token that addr was leased with.
func (s *Sandbox) TokenState(boot, token string, addr netip.Addr) ipam.TokenState {
	for i := range s.Attachments {
		a := &s.Attachments[i]
		if a.IPAM == nil {
			continue
		}
		switch n := slices.Index(a.IPAM.Tokens, token); {
		case n < 0:
		case s.ended(a, boot), a.Leased != nil && n < len(a.Leased.Addresses) && a.Leased.Addresses[n].Address.Addr() != addr:
			return ipam.TokenDead
		default:
			return ipam.TokenLive
		}
	}
	if strings.HasPrefix(token, string(s.Key)+"/") && slices.ContainsFunc(s.Unleased(boot), func(u Unleased) bool { return u.Token == token }) {
		return ipam.TokenLive
	}
	return ipam.TokenAbsent
}

// AttachmentOf returns the index of the attachment that a token belongs to, or -1.
func (s *Sandbox) AttachmentOf(token string) int {
	return slices.IndexFunc(s.Attachments, func(a Attachment) bool {
		leased := a.IPAM != nil && slices.Contains(a.IPAM.Tokens, token)
		return !a.Undone && (leased || strings.HasPrefix(token, s.tokenPrefix(&a)))
	})
}

// tokenPrefix begins the tokens of an attachment's Unleased addresses.
func (s *Sandbox) tokenPrefix(a *Attachment) string { return string(s.Key) + "/" + a.IfName + "/" }

// Unleased is an address that an attachment got without a token: from another IPAM plugin, or as a
// static address.
type Unleased struct {
	Network, IfName string
	Address         netip.Prefix
	// Token is derived from the record. It is live as long as the interface may have the address.
	Token string
}

// Unleased returns the addresses without a token that the sandbox's interfaces may have.
func (s *Sandbox) Unleased(boot string) []Unleased {
	var all []Unleased
	for i := range s.Attachments {
		a := &s.Attachments[i]
		if s.ended(a, boot) {
			continue
		}
		for _, address := range a.unleased() {
			all = append(all, Unleased{a.Network, a.IfName, address, s.tokenPrefix(a) + address.Addr().String()})
		}
	}
	return all
}

func (a *Attachment) unleased() (addresses []netip.Prefix) {
	if a.IPAM != nil {
		for _, static := range a.IPAM.Static {
			addresses = append(addresses, static.Address)
		}
	} else if r, err := results.Parse(a.Result, a.Conf.CNIVersion); err == nil {
		for _, ip := range r.Current.IPs {
			if address, err := netip.ParsePrefix(ip.Address.String()); err == nil {
				addresses = append(addresses, address)
			}
		}
	}
	return addresses
}

// Leased returns the attachments whose tokens are answered and live.
func (s *Sandbox) Leased(boot string) []*Attachment {
	var all []*Attachment
	for i := range s.Attachments {
		if a := &s.Attachments[i]; a.IPAM != nil && a.Leased != nil && !s.ended(a, boot) {
			all = append(all, a)
		}
	}
	return all
}

// ended reports whether the attachment has no interface and will never get one. Once cleanup has
// begun, no further attachment is attempted.
func (s *Sandbox) ended(a *Attachment, boot string) bool {
	return a.Undone || s.NetnsGone || (!a.Attempted && s.Cleanups > 0) || s.EarlierBoot(boot)
}
