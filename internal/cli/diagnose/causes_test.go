// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package diagnose

import (
	"testing"

	"github.com/weftnet/weft/internal/ipam/lease"
)

func TestAddressCauses(t *testing.T) {
	for message, want := range map[string]Cause{
		"ipam.type: weft-ipam is disabled on this node":             IPAMDisabled,
		lease.ErrClaim.Error() + " ns/vm: it does not exist":        IPAMClaimUnusable,
		lease.ErrInUse.Error() + ": 10.0.0.1 is leased to pod ns/p": AddressInUse,
		new(lease.FullError).Error():                                RangeFull,
	} {
		if got := Classify("FailedAddInterface", message).Cause; got != want {
			t.Errorf("%q: got %s, want %s", message, got, want)
		}
	}
}
