// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEachResultOfTheDriverGetsOnlyItsOwnDevice(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	c := tn.claimVFs(4, `{}`)
	resultOf(c, 1).Request = resultOf(c, 0).Request
	resultOf(c, 1).AdminAccess = new(false)
	resultOf(c, 2).Device = deviceName(0)
	resultOf(c, 2).AdminAccess = new(true)
	resultOf(c, 3).Driver = "gpu.example.com"
	tn.api.add(c)

	devices := tn.prepare(t, c)[c.UID].Devices

	require.Len(t, devices, 3)
	assert.Equal(t, []string{driver + "/net=uid-c1-" + deviceName(0)}, devices[0].CDIDeviceIDs)
	assert.Equal(t, []string{driver + "/net=uid-c1-" + deviceName(1)}, devices[1].CDIDeviceIDs)
	assert.Empty(t, devices[2].CDIDeviceIDs, "with adminAccess")
}

func TestVFIOAndRDMANeedTheirCDISpec(t *testing.T) {
	for name, c := range map[string]struct{ device, parameters string }{
		"VFIO": {deviceName(0), vfioParameters},
		"RDMA": {hcaName, ""},
	} {
		t.Run(name, func(t *testing.T) {
			tn := newRDMANode(t)
			claim := tn.claim(c.device, c.parameters)
			require.NoError(t, os.Mkdir(filepath.Join(tn.dir, "weft-uid-c1.json"), 0o700))

			assert.ErrorContains(t, tn.prepare(t, claim)[claim.UID].Err, "cannot write the CDI spec")
		})
	}
}

func TestOnlyLinksWorkWithoutTheCDIDirectory(t *testing.T) {
	tn := newTestNode(t, equippedHost(t))
	tn.cdiDir = "missing"
	tn.start(t)

	c := tn.claim(deviceName(0), vfioParameters)
	assert.ErrorContains(t, tn.prepare(t, c)[c.UID].Err, "networkDriver.cdiDir")

	c = tn.claim(deviceName(0), linkParameters)
	result := tn.prepare(t, c)[c.UID]
	require.NoError(t, result.Err)
	assert.Empty(t, result.Devices[0].CDIDeviceIDs)
	assert.NoError(t, tn.RefreshCDI(tn.rows.OfClaim(c.UID)))
	assert.NoError(t, tn.attach(t, tn.kernel.AddNamespace("/run/netns/s1")))
}

// A spec without devices is invalid.
func TestDummyLinkGetsNoCDISpec(t *testing.T) {
	tn := newTestNode(t, newHost(t))

	tn.prepared(t, dummyClaim("c1", "p1", "1"))

	assert.NoFileExists(t, filepath.Join(tn.dir, "weft-uid-c1.json"))
}

func TestRefreshLeavesEachDeviceItsOwnNodes(t *testing.T) {
	tn := newTestNode(t, iommuHost(t, 2))
	c := tn.claimVFs(2, `{"driver":"vfio-pci"}`)
	tn.mustPrepare(t, c)
	before := tn.cdiSpec(t, c)

	require.NoError(t, tn.RefreshCDI(tn.rows.OfClaim(c.UID)))

	assert.Equal(t, before, tn.cdiSpec(t, c))
}

func TestUnprepareDuringTheStatusWriteLeavesNoCDISpec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, newHost(t))
		c := tn.claim(deviceName(0), "")
		tn.api.latency = time.Second
		var preparing sync.WaitGroup
		preparing.Go(func() { tn.prepare(t, c) })
		synctest.Wait()

		assert.NoError(t, tn.unprepare(t, c))
		preparing.Wait()

		assert.NoFileExists(t, filepath.Join(tn.dir, "weft-uid-c1.json"))
		tn.expectClean(t)
	})
}

// Without the nodes, a container would start and lack its device.
func TestCDISpecKeepsTheNodesOfAMissingVF(t *testing.T) {
	tn := newTestNode(t, equippedHost(t))
	c := tn.claim(deviceName(0), `{"driver":"vfio-pci"}`)
	tn.mustPrepare(t, c)
	require.NoError(t, tn.kernel.SetNumVFs(pf, 0))

	require.NoError(t, tn.RefreshCDI(tn.rows.OfClaim(c.UID)))

	assert.Equal(t, []string{"/dev/vfio/vfio", "/dev/vfio/7"}, tn.nodesOf(t, c))
}
