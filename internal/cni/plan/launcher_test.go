// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
)

func targetLauncher(f fixture) fixture {
	f.labels = map[string]string{"kubevirt.io": "virt-launcher", facts.MigrationLabel: "job"}
	return f
}

func TestPrimaryNetworkIsSharedAndSilentOnlyIfTheVMChoseIt(t *testing.T) {
	for _, chosen := range []bool{false, true} {
		f := targetLauncher(onLAN(plan.IPAMEnabled, leasedPlugin, "lan"))
		f.conf = `"delegates":[{"cniVersion":"1.0.0","name":"pods",` + leasedPlugin[1:] + "]"
		if chosen {
			f.def = "default/lan"
		}
		for i, a := range mustPlan(t, f).Attachments {
			if want := chosen || i > 0; a.IPAM.VM != want || a.Silent() != want {
				t.Errorf("chosen=%t, %s: VM is %t and Silent %t, want %t", chosen, a.IfName, a.IPAM.VM, a.Silent(), want)
			}
		}
	}
}

func TestVMWithOneClaimOnTwoInterfacesGetsStickyAddresses(t *testing.T) {
	p := mustPlan(t, targetLauncher(onLAN(plan.IPAMEnabled, persistentNetwork, "["+withClaim+","+withClaim+"]")))
	for _, a := range p.Attachments[1:] {
		if a.IPAM.Claim != "" || !a.IPAM.Sticky {
			t.Errorf("%s: got %+v, want a sticky request without a claim", a.IfName, a.IPAM)
		}
	}
}

func TestLauncherWithoutDeviceIsToldAboutResourceInjection(t *testing.T) {
	f := targetLauncher(fixture{networks: "neta", resources: map[string]string{"default/neta": "example.com/vf"}, devices: map[string][]string{"example.com/vf": {}}})
	_, err := f.make(t)
	wantError(t, err, cnierr.Config, "ExternalNetResourceInjection", "placement.enabled", "network-resources-injector")
}
