// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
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

var firstVF = device.Key{Pool: "sriov-pool", Name: vfName(0)}

func TestDisabledLinkNeedsNoCarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.prepared(t, newClaim("c1", "p1", map[string]string{"net0": `{"linkState":"disable"}`}, 0))
		r.hw.links[firstVF] = device.Presence{NoCarrier: true}

		r.runFor(t, 2*carrierGrace)

		assert.Empty(t, r.api.texts())
	})
}

func TestMissingLinkOfAClaimThatIsBeingReleasedIsNoFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.prepared(t, basicClaim())
		r.hw.fault["free "+vfName(0)] = errInjected
		require.Error(t, r.unprepare(t, c))
		r.hw.links[firstVF] = device.Presence{Err: kernel.ErrNoLink}

		r.runFor(t, checkInterval)

		assert.NotContains(t, r.api.texts(), "DeviceUnhealthy")
	})
}

func TestFaultOfADeletedClaimCausesNoEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.api.remove(r.prepared(t, basicClaim()))
		r.hw.links[firstVF] = device.Presence{Err: kernel.ErrNoLink}

		r.runFor(t, checkInterval)

		assert.Empty(t, r.api.texts())
	})
}

func TestNeitherAFailedCheckNorTheNextClaimIsARecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		c := r.prepared(t, basicClaim())
		r.hw.links[firstVF] = device.Presence{Err: kernel.ErrNoLink}
		r.runFor(t, time.Second)
		require.Contains(t, r.api.texts(), "DeviceUnhealthy")

		r.hw.set(func() { r.hw.fault["verify"] = errInjected })
		wait(checkInterval)
		assert.NotContains(t, r.api.texts(), "DeviceRecovered", "while the pods cannot be checked")

		require.NoError(t, r.unprepare(t, c))
		r.prepared(t, newClaim("c2", "p2", nil, 0))
		r.hw.set(func() {
			clear(r.hw.fault)
			clear(r.hw.links)
		})
		wait(checkInterval)
		assert.NotContains(t, r.api.texts(), "DeviceRecovered", "for the next claim")
	})
}

func TestRenumberedRDMADeviceOfAVFAsksForARestart(t *testing.T) {
	for name, pfDriver := range map[string]string{"healthy": "igb", "its PF drops large frames": "mlx5_core"} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			p := newWatchedPod(t, `{"podIfName":"net1","mtu":9000}`)
			require.Empty(t, p.api.texts())

			p.kernel.ChangeFunction(pf, func(f *pci.Function) { f.Driver = pfDriver })
			p.kernel.ExclusiveRDMA() // so that the hand-over after the driver's reload renumbers the device
			require.NoError(t, p.kernel.Unbind(vf0))
			require.NoError(t, p.kernel.Bind(vf0, "igbvf"))
			wait(checkInterval)

			assert.Contains(t, p.api.texts(), "restart the containers")
		})
	}
}
