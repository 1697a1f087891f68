// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"io/fs"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// RecordPrefix precedes the claim's UID in the record name of a lease holder.
const RecordPrefix = statedir.Devices + "/"

func ownerOf(body record.Claim) lease.Owner {
	return lease.Owner{Record: RecordPrefix + body.UID, Pod: lease.Reference{Namespace: body.Namespace, Name: body.PodName, UID: string(podOf(body))}}
}

func useOf(body record.Claim, d record.Device) (use lease.Use, answered bool) {
	if d.Lease == nil || d.Lease.Result == nil {
		return use, false
	}
	return lease.Use{Owner: ownerOf(body), Request: d.Lease.Request, Result: *d.Lease.Result}, true
}

func openRecords(stateDir string) (*journal.Store, error) {
	return journal.Open(filepath.Join(stateDir, statedir.Devices), statedir.Devices)
}

// readState reads a record without its lock. A missing record has the phase none.
func readState(records *journal.Store, key journal.Key, boot string) (claimState, error) {
	stored, err := records.Read(key)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return claimState{}, err
	}
	return decodeState(stored, boot)
}

// TokenState reads from disk whether a claim still holds the address that it leased with a token. A
// token outlives reboots, as a prepared claim does, and an Unprepare that cannot restore the devices.
func TokenState(stateDir, name, token string, addr netip.Addr) (ipam.TokenState, error) {
	records, err := openRecords(stateDir)
	if err != nil {
		return ipam.TokenLive, err
	}
	defer records.Close()
	key := journal.Key(strings.TrimPrefix(name, RecordPrefix))
	state, err := readState(records, key, "")
	if err != nil {
		return ipam.TokenLive, err
	}
	for _, d := range state.body.Devices {
		has := slices.ContainsFunc(d.Addressing.Addrs, func(p netip.Prefix) bool { return p.Addr() == addr })
		if d.Lease == nil && has { // adopted from the claim's status
			return ipam.TokenLive, nil
		}
		if d.Lease == nil || !slices.Contains(d.Lease.Request.Tokens, token) {
			continue
		}
		if unanswered := d.Lease.Result == nil; unanswered || has {
			return ipam.TokenLive, nil
		}
		return ipam.TokenDead, nil
	}
	// A record enters the quarantine before it leaves the journal, so this order cannot miss it.
	if lost, err := records.Quarantined(key); lost || err != nil {
		return ipam.TokenLost, err
	}
	return ipam.TokenAbsent, nil
}

// InUse lists the addresses that claims have leased or verified since the last reboot. With an error,
// the list lacks the unreadable records.
func InUse(stateDir string) (uses []lease.Use, _ error) {
	records, err := openRecords(stateDir)
	if err != nil {
		return nil, err
	}
	defer records.Close()
	keys, err := records.Keys()
	errs := []error{err}
	for _, key := range keys {
		state, err := readState(records, key, journal.BootID())
		errs = append(errs, err)
		for _, d := range state.body.Devices {
			if use, answered := useOf(state.body, d); answered && state.sameBoot {
				uses = append(uses, use)
			}
		}
	}
	return uses, errors.Join(errs...)
}
