// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/pci"
)

func TestClaimedVFThatLeavesBeforeAScanIsNoProblem(t *testing.T) {
	for name, c := range map[string]struct{ driver, user, want string }{
		"claimed":                  {driver: "iavf", user: "claim default/c1", want: "^$"},
		"not claimed":              {driver: "iavf", want: "have a driver but no link"},
		"claimed without a driver": {user: "claim default/c1", want: "no driver is bound"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newUdevRig(t, "ens1f0")
				r.node.driver = c.driver
				r.use(udevVF, c.user)
				defer r.run()()
				synctest.Wait()

				r.node.change(func() { r.node.moveOut(udevVF) })
				time.Sleep(time.Minute)

				assert.Regexp(t, c.want, r.problem("ens1f0"))
			})
		})
	}
}

// lockedNode makes a scan last until a time, as Linux does while a driver creates VFs.
type lockedNode struct {
	*node
	until time.Time
}

func (n lockedNode) Functions() ([]pci.Function, error) {
	defer time.Sleep(time.Until(n.until))
	return n.node.Functions()
}

func TestBlockedScanDoesNotDelayTheNextOneForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode()
		n.addPF(udevPF, "ens1f0", 8)
		r := newRig(t, n, iface("ens1f0", 4))
		r.conf.Kernel = lockedNode{node: n, until: time.Now().Add(30 * time.Second)}

		defer r.run()()
		time.Sleep(35 * time.Second)

		assert.Equal(t, fourVFs, r.last())
	})
}

// Weft never removes VFs, so a count that was replaced while a scan was blocked must not reach the PF.
func TestBlockedScanCreatesNoVFsForAReplacedConfiguration(t *testing.T) {
	for name, c := range map[string]struct {
		spec   v2alpha1.SRIOVConfig
		writes []string
	}{
		"same count": {
			spec:   v2alpha1.SRIOVConfig{Enabled: true, Ifaces: []v2alpha1.SRIOVInterface{iface("ens1f0", 4)}},
			writes: []string{"numvfs 0000:03:00.0 4"},
		},
		"other count": {
			spec:   v2alpha1.SRIOVConfig{Enabled: true, Ifaces: []v2alpha1.SRIOVInterface{iface("ens1f0", 2)}},
			writes: []string{"numvfs 0000:03:00.0 2"},
		},
		"PF removed": {spec: v2alpha1.SRIOVConfig{Enabled: true}},
		"turned off": {spec: v2alpha1.SRIOVConfig{Ifaces: []v2alpha1.SRIOVInterface{iface("ens1f0", 4)}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNode()
				n.addPF(pf0, "ens1f0", 8)
				r := newRig(t, n, iface("ens1f0", 4))
				r.conf.Kernel = lockedNode{node: n, until: time.Now().Add(10 * time.Second)}
				defer r.run()()
				later(time.Second)

				r.Configure(c.spec)
				later(time.Minute)

				r.expectWrites(c.writes...)
			})
		})
	}
}
