// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weftnet/weft/internal/host/kernel"
)

// ready returns the status and message of the first device's condition.
func (p *watchedPod) ready() string {
	c := p.api.devices(p.claimed)[0].Conditions[0]
	return string(c.Status) + " " + c.Message
}

func TestNICWithoutCarrierIsUnhealthyAfterAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, equippedHost(t))
		tn.kernel.SetCarrier("eth1", false)
		p := &watchedPod{testNode: tn, t: t, claimed: tn.claim("nic-eth1", `{"podIfName":"net1"}`), ns: tn.kernel.AddNamespace("/run/netns/s1")}
		tn.mustPrepare(t, p.claimed)
		must(t, tn.attach(t, p.ns))
		go tn.Run(t.Context())
		wait(carrierGrace - time.Second)
		expect(t, "events while the link may still negotiate", "", tn.api.texts())
		wait(checkInterval)
		expectText(t, p.ready(), "False its interface has no carrier")
		expectText(t, tn.api.texts(), "Pod p1: DeviceUnhealthy")

		tn.kernel.ChangeLink(p.ns, "net1", func(l *kernel.Link) { l.Up = false })
		wait(time.Hour)
		expect(t, "condition of a link that the pod has set down", "True "+messageReady, p.ready())
	})
}

func TestLostVLANIsRepairedOrReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := watchPod(t, newTestNode(t, newHost(t)), addressed)
		before := p.kernel.Snapshot()
		must(t, p.kernel.SetVF(pf, 0, kernel.VFChange{VLAN: new(0)}))
		wait(checkInterval)
		expect(t, "node", before, p.kernel.Snapshot())
		expectText(t, p.api.texts(), "works again after a repair: VF 0000:03:10.0 has lost a setting: its PF has vlan 0 for it instead of 5")

		must(t, p.kernel.SetVF(pf, 0, kernel.VFChange{VLAN: new(9)}))
		p.kernel.Fail("SetVF", syscall.EIO)
		wait(checkInterval)
		p.expectHealth("vlan 9 for it instead of 5")
		p.kernel.Fail("SetVF", nil)
		wait(checkInterval)
		p.expectHealth("")
		expect(t, "node", before, p.kernel.Snapshot())
	})
}

func TestVFThatItsPodOrClaimHasChangedIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := watchPod(t, newTestNode(t, newHost(t)), `{"podIfName":"net1","vlan":5,"trust":"on","mac":"02:00:00:00:00:10"}`)
		must(t, p.kernel.SetVF(pf, 0, kernel.VFChange{MAC: mac(0x11)})) // as when a trusted pod makes it a bond's port
		writes := p.kernel.Count("SetVF")
		wait(time.Hour)
		if got := p.kernel.Count("SetVF") - writes; got > 0 || strings.Contains(p.api.texts(), "Device") {
			t.Errorf("got %d writes and the events %q, want neither", got, p.api.texts())
		}
	})
}
