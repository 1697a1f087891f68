// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package source

import (
	"errors"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/vmistatus"
)

func TestOnlyChangedXMLIsParsed(t *testing.T) {
	f := libvirttest.New("ns_vm")
	c, err := Dial(t.Context(), f.Dial(), "qemu:///system", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	read := func(before Snapshot) Snapshot {
		t.Helper()
		s, err := c.Read(t.Context(), Domain{Name: "ns_vm"}, before, time.Unix(1, 0))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}

	first := read(Snapshot{})
	if again := read(first); &again.Domain.Interfaces[0] != &first.Domain.Interfaces[0] {
		t.Error("the same XML was parsed again")
	}
	if got := read(first.withError(errors.New("no libvirt"))).Domain; got.Err != nil {
		t.Errorf("the domain keeps the error %q after libvirt replied", got.Err)
	}

	const libvirtPaused = 3
	f.Set(func() { f.State = libvirtPaused })
	if got := read(first.withGuest(nil, errors.New("no reply"))).Domain; got.GuestErr != nil {
		t.Errorf("a paused domain keeps the guest agent's error %q", got.GuestErr)
	}
	if read(first).Domain.Agent != vmistatus.AgentSilent || first.Domain.Agent != vmistatus.AgentConnected {
		t.Error("want a silent guest agent in the new snapshot, and a connected one in the earlier")
	}

	f.AddNIC("10.1.0.5")
	if got := read(first).Domain.Interfaces; len(got) != 2 {
		t.Errorf("got the NICs %v after a hot-plug, want two", got)
	}
}
