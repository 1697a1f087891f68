// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"bytes"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	resourceapi "k8s.io/api/resource/v1"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

func newVFIOHost(t *testing.T) *kerneltest.Host {
	t.Helper()
	m := newHost(t)
	m.ChangeFunction(vf0, func(f *pci.Function) { f.IOMMUGroup = "7" })
	return m
}

func TestClaimGetsNoVFThatIsOpenThroughVFIO(t *testing.T) {
	for _, open := range []bool{false, true} {
		m := newVFIOHost(t)
		require.NoError(t, m.Rebind(vf0, "vfio-pci"))
		tn := newTestNode(t, m)
		m.ChangeFunction(vf0, func(f *pci.Function) { f.Opened = open })
		c := tn.claim(deviceName(0), `{"vlan": 7}`)

		err := tn.prepare(t, c)[c.UID].Err

		vf, _ := m.VF(pf, 0)
		if open {
			require.ErrorContains(t, err, "has its VFIO device open")
			assert.Zero(t, vf.VLAN)
		} else {
			require.NoError(t, err)
			assert.Equal(t, 7, vf.VLAN)
		}
	}
}

// Cilium's XDP acceleration attaches a program to every idle link that matches its devices.
func TestClaimGetsAnIdleVFWithAnXDPProgram(t *testing.T) {
	m := newHost(t)
	m.ChangeLink(host(), "ens1f0v0", func(l *kernel.Link) {
		l.Up = true
		l.XDP = 17
		l.Addrs = []netip.Prefix{netip.MustParsePrefix("fe80::1/64")}
	})
	tn := newTestNode(t, m)

	tn.mustPrepare(t, tn.claim(deviceName(0), `{"podIfName": "net1"}`))

	assert.NoError(t, tn.attach(t, m.AddNamespace("/run/netns/s1")))
}

func TestReleaseTakesAwayOnlyWhatAVFGained(t *testing.T) {
	for name, c := range map[string]struct {
		before, during kernel.VFChange
		vlan           int
	}{
		"a plugin's VLAN and trust": {kernel.VFChange{VLAN: new(0)}, kernel.VFChange{VLAN: new(100), Trust: new(true)}, 0},
		"a renumbered VLAN, and withdrawn trust": {
			kernel.VFChange{VLAN: new(30), Trust: new(true)}, kernel.VFChange{VLAN: new(40), Trust: new(false)}, 40,
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newHost(t)
			require.NoError(t, m.SetVF(pf, 0, c.before))
			tn := newTestNode(t, m)
			claim := tn.claim(deviceName(0), "")
			tn.mustPrepare(t, claim)
			require.NoError(t, m.SetVF(pf, 0, c.during))

			require.NoError(t, tn.unprepare(t, claim))

			vf, _ := m.VF(pf, 0)
			assert.Equal(t, c.vlan, vf.VLAN)
			assert.False(t, *vf.Trust)
		})
	}
}

// adoptAfterReboot prepares a claim, and starts the agent on the kernel m without its records.
func adoptAfterReboot(t *testing.T, m *kerneltest.Host) (*testNode, *resourceapi.ResourceClaim) {
	t.Helper()
	tn := newTestNode(t, newVFIOHost(t))
	c := tn.claim(deviceName(0), `{"vlan": 1001, "podIfName": "net1"}`)
	tn.mustPrepare(t, c)
	tn.api.edit(c, func(stored *resourceapi.ResourceClaim) { // the test cannot change the real boot ID
		data := stored.Status.Devices[0].Data
		data.Raw = bytes.ReplaceAll(data.Raw, []byte(journal.BootID()), []byte("boot-1"))
	})

	tn.kernel = m
	tn.boot = "boot-2"
	tn.dir = t.TempDir()
	tn.start(t)
	go tn.Run(t.Context())
	wait(time.Minute)
	return tn, c
}

func TestAdoptedClaimLeavesAVFToItsNewUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newVFIOHost(t)
		require.NoError(t, m.SetVF(pf, 0, kernel.VFChange{VLAN: new(30)}))
		require.NoError(t, m.Rebind(vf0, "vfio-pci"))
		before := m.Snapshot()

		tn, c := adoptAfterReboot(t, m)
		assert.Equal(t, before, m.Snapshot(), "after the agent's start")

		require.NoError(t, tn.unprepare(t, c))
		assert.Equal(t, before, m.Snapshot(), "after the release")
	})
}

func TestAdoptedClaimGetsItsIdleVFBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newVFIOHost(t)
		tn, _ := adoptAfterReboot(t, m)

		require.NoError(t, tn.attach(t, m.AddNamespace("/run/netns/s1")))

		vf, _ := m.VF(pf, 0)
		assert.Equal(t, 1001, vf.VLAN)
	})
}
