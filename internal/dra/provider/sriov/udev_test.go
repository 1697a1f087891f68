// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

const (
	udevPF pci.Addr = "0000:03:00.0"
	udevVF pci.Addr = "0000:03:00.2"
)

// newUdevRig has a PF with these names, on which the manager creates the VF eth1.
func newUdevRig(t *testing.T, names ...string) *rig {
	t.Helper()
	n := newNode()
	n.ethN = true
	n.addPF(udevPF, names[0], 8)
	n.updateLink(udevPF, func(l *kernel.Link) { l.AltNames = names[1:] })
	return newRig(t, n, iface(names[0], 1))
}

func udevSetsMAC(n *node) {
	n.macWasSet = true
	n.updateLink(udevVF, func(l *kernel.Link) { l.MAC = net.HardwareAddr{6, 0, 0, 0, 0, 1} })
}

func udevRenames(n *node) {
	udevSetsMAC(n)
	n.updateLink(udevVF, func(l *kernel.Link) { l.Name = "ens1f0v0" })
	n.update(udevVF, func(f *pci.Function) { f.Netdevs = []string{"ens1f0v0"} })
}

func udevAddsAltName(n *node) {
	n.updateLink(udevVF, func(l *kernel.Link) { l.AltNames = []string{"enp3s0f0v0"} })
}

func TestNewVFIsOfferedOnceUdevIsDone(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		pf             []string
		udev           func(*node)
		after, offered time.Duration
	}{
		"renamed":                              {[]string{"ens1f0"}, udevRenames, 3 * s, 3 * s},
		"never renamed":                        {[]string{"ens1f0"}, udevSetsMAC, 3 * s, 10 * s},
		"slow udev":                            {[]string{"ens1f0", "enp3s0f0"}, udevRenames, 40 * s, 40 * s},
		"stuck udev":                           {[]string{"ens1f0", "enp3s0f0"}, udevRenames, time.Hour, 60 * s},
		"the name is too long":                 {[]string{"ens1f0", "enp3s0f0"}, udevAddsAltName, 3 * s, 10 * s},
		"net.ifnames=0":                        {[]string{"eth0"}, udevSetsMAC, 3 * s, 3 * s},
		"net.ifnames=0 with alternative names": {[]string{"eth0", "enp3s0f0"}, udevAddsAltName, 3 * s, 3 * s},
		"no udev":                              {[]string{"eth0"}, func(*node) {}, 0, 10 * s},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newUdevRig(t, c.pf...)
				time.AfterFunc(c.after, func() { r.node.change(func() { c.udev(r.node) }) })
				defer r.run()()

				time.Sleep(c.offered - s)
				assert.Empty(t, r.last())

				time.Sleep(2 * s)
				assert.Contains(t, r.last(), "0000-03-00-2=")
				start := time.Now()
				_, err := r.Inspect(Device{Addr: udevVF}, v2alpha1.DeviceConfig{})
				require.NoError(t, err)
				assert.Zero(t, time.Since(start), "wait of an offered VF")
			})
		})
	}
}

func TestClaimFromBeforeARebootSavesUdevsNameAndMAC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUdevRig(t, "ens1f0")
		r.node.delay = 2 * time.Second
		time.AfterFunc(5*time.Second, func() { r.node.change(func() { udevRenames(r.node) }) })
		defer r.run()()
		time.Sleep(time.Second)

		saved, err := r.Inspect(Device{Addr: udevVF}, v2alpha1.DeviceConfig{})

		require.NoError(t, err)
		state := r.HostState(Device{Addr: udevVF}, saved)
		assert.Equal(t, "ens1f0v0", state.Name)
		assert.Equal(t, "06:00:00:00:00:01", state.MAC.String())
	})
}

// udev renames no VF until the driver has probed all of them.
func TestUnnamedVFIsUnavailableWhileTheWriteLasts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUdevRig(t, "ens1f0")
		written := make(chan any)
		r.node.stuck[udevPF] = written
		defer r.run()()
		defer close(written)
		time.Sleep(time.Second)

		r.node.change(func() { r.node.makeVFs(udevPF, 1) })
		time.Sleep(2 * slowUdev)

		assert.Empty(t, r.last())
		_, err := r.Inspect(Device{Addr: udevVF}, v2alpha1.DeviceConfig{})
		assert.ErrorContains(t, err, "udev has not named it yet")
	})
}

func TestRestartedAgentOffersUnnamedVFsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newUdevRig(t, "ens1f0", "enp3s0f0")
		r.node.makeVFs(udevPF, 1)

		defer r.run()()
		synctest.Wait()

		assert.Equal(t, "0000-03-00-2=eth1", r.last())
	})
}

func TestErrorForAVFWithAnAddressLinksToTheDHCPRecipe(t *testing.T) {
	n := fixture()
	n.updateLink(udevVF, withAddr("192.0.2.100/24"))

	_, err := newRig(t, n).Inspect(Device{Addr: udevVF}, v2alpha1.DeviceConfig{})

	assert.ErrorContains(t, err, "docs/guides/sriov.md#prepare-the-nic")
}
