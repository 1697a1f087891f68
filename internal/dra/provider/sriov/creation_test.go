// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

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
