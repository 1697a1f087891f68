// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package diagnose

import (
	"testing"

	"github.com/weftnet/weft/internal/ipam/lease"
)

// The texts are those of the reference plugins. The lab's TestDiagnosis provokes them and tries the remedies.
func TestPluginErrorsAreNamed(t *testing.T) {
	for text, want := range map[string]Cause{
		`"macvlan" (plugins[0]): invalid MTU 9000, must be [0, master MTU(1500)]`:                                                                                 MTUTooLarge,
		`"macvlan" (plugins[0]): Link not found`:                                                                                                                  MasterMissing,
		`"macvlan" (plugins[0]): failed to create macvlan: device or resource busy`:                                                                               MasterBusy,
		`"macvlan" (plugins[0]): failed to set "net1" UP: address already in use`:                                                                                 MACInUse,
		`"macvlan" (plugins[0]): the 'ip' field is expected to be in CIDR notation, got: '10.70.2.9'`:                                                             InvalidNetworks,
		`"macvlan" (plugins[0]): error dialing DHCP daemon: dial unix /run/cni/dhcp.sock: connect: no such file or directory`:                                     DHCPFailed,
		`"ipvlan" (plugins[0]): failed to create ipvlan: operation not supported`:                                                                                 KernelUnsupported,
		`"host-device" (plugins[0]): failed to find host device: Link not found`:                                                                                  DeviceMissing,
		`"macvlan" (plugins[0]): failed to add route '{172.20.0.0 ffff0000} via 192.0.2.1 dev net1 metric 0 (Scope: universe, Table: 0)': network is unreachable`: GatewayUnreachable,
	} {
		if got := Classify("FailedAddInterface", "network ns/lan, interface net1: ADD by plugin "+text).Cause; got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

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
