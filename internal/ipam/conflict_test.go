// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"net/netip"
	"testing"
)

func TestConflictIsFoundInWrappedMessage(t *testing.T) {
	want := Conflict{netip.MustParseAddr("10.0.0.11"), "02:00:00:00:00:0a"}
	message := `failed to set up IPAM plugin type "weft-ipam": ` + want.Error() + "; more"
	if got, ok := FindConflict(message, want.Address); !ok || got != want {
		t.Errorf("got %v, %t; want %v", got, ok, want)
	}
	if got, ok := FindConflict(message, netip.MustParseAddr("10.0.0.1")); ok {
		t.Errorf("another address: got %v", got)
	}
	if got, ok := FindConflict(message[:len(message)-9], want.Address); ok {
		t.Errorf("truncated message: got %v", got)
	}
}
