// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package leases

import (
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// newRecords has a record of container c1 and pod u1 with the token t1, and a corrupt one of container bad.
func newRecords(t *testing.T) Records {
	t.Helper()
	r := Records{StateDir: t.TempDir(), Boot: "boot"}
	store, err := record.Open(r.StateDir)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	rec, err := store.Acquire(t.Context(), "c1-eth0")
	if err != nil {
		t.Fatal(err)
	}
	defer rec.Close()
	body, err := json.Marshal(record.Body{Plan: plan.Plan{PodUID: "u1", Attachments: []plan.Attachment{{IPAM: &ipam.Request{
		Tokens: []string{"t1"},
		Static: []ipam.Address{{Address: netip.MustParsePrefix("10.9.0.5/16")}},
	}}}}})
	err = errors.Join(err, rec.Begin(journal.Intent{Version: record.Version, Boot: r.Boot, Body: body}),
		os.WriteFile(store.Path("bad-eth0"), []byte("garbage\ngarbage\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestCheck(t *testing.T) {
	const live, dead, absent = ipam.TokenLive, ipam.TokenDead, ipam.TokenAbsent
	r := newRecords(t)
	for name, c := range map[string]struct {
		holder        lease.Holder
		now, rebooted ipam.TokenState
		fails         bool
	}{
		"recorded token":            {lease.Holder{Record: RecordName("c1-eth0"), Token: "t1"}, live, dead, false},
		"other token":               {lease.Holder{Record: RecordName("c1-eth0"), Token: "t2"}, absent, absent, false},
		"corrupt record":            {lease.Holder{Record: RecordName("bad-eth0"), Token: "t1"}, live, live, true},
		"unknown kind of record":    {lease.Holder{Record: "future/c1-eth0", Token: "t1"}, live, live, true},
		"imported, by container":    {lease.Holder{Container: "c1"}, live, absent, false},
		"imported, other container": {lease.Holder{Container: "c"}, absent, absent, false},
		"imported, corrupt record":  {lease.Holder{Container: "bad"}, live, live, false},
		"imported, by pod":          {lease.Holder{Pod: lease.Reference{UID: "u1"}}, live, absent, false},
		"imported, other pod":       {lease.Holder{Pod: lease.Reference{UID: "u2"}}, absent, absent, false},
	} {
		for boot, want := range map[string]ipam.TokenState{r.Boot: c.now, "next": c.rebooted} {
			got, err := Records{StateDir: r.StateDir, Boot: boot}.Check(c.holder, netip.MustParseAddr("10.0.0.1"))
			if got != want || (err != nil) != c.fails {
				t.Errorf("%s in boot %q: got %v, %v; want %v", name, boot, got, err, want)
			}
		}
	}
}

// Earlier releases recorded an address that a pod requested outside the ranges as a static one.
func TestStaticAddressGetsTokenFromItsRecord(t *testing.T) {
	r := newRecords(t)
	uses, err := r.InUse()
	require.NoError(t, err)
	require.Len(t, uses, 1)
	require.True(t, uses[0].Unleased)
	require.Equal(t, "10.9.0.5/16", uses[0].Result.Addresses[0].Address.String())
	holder := lease.Holder{Record: uses[0].Record, Token: uses[0].Request.Tokens[0]}
	addr := uses[0].Result.Addresses[0].Address.Addr()
	for boot, want := range map[string]ipam.TokenState{r.Boot: ipam.TokenLive, "next": ipam.TokenAbsent} {
		got, err := (Records{StateDir: r.StateDir, Boot: boot}).Check(holder, addr)
		assert.Equal(t, want, got, "in boot %q", boot)
		assert.NoError(t, err, "in boot %q", boot)
	}
}
