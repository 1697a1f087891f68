// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"fmt"
	"io/fs"
	"os"
	"testing"
	"testing/synctest"
	"time"

	resourceapi "k8s.io/api/resource/v1"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

// Linux omits a resetting VF from its PF's list, so reading and writing it both fail as if it did not exist.
func TestResettingVFIsMissingFromItsPF(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, newHost(t))
		before := tn.kernel.Snapshot()
		c := tn.claim(deviceName(0), `{"vlan":5}`)
		reset := func() {
			tn.kernel.Fail("VF", fs.ErrNotExist, 3)
			tn.kernel.Fail("SetVF", fs.ErrNotExist, 3)
		}
		reset()
		tn.mustPrepare(t, c)
		reset()
		must(t, tn.unprepare(t, c))
		expect(t, "host", before, tn.kernel.Snapshot())
	})
}

// The next claim needs a link, and arrives before discovery has seen the VF leave vfio-pci.
func TestLinkClaimFollowsVFIOClaim(t *testing.T) {
	for name, overlap := range map[string]bool{"after Unprepare": false, "during Unprepare": true} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			tn := newTestNode(t, equippedHost(t))
			first := tn.claim(deviceName(0), vfioParameters)
			tn.mustPrepare(t, first)
			wait(time.Second) // for discovery
			next := vfClaim()
			next.Name, next.UID = "c2", "uid-c2"
			tn.api.add(next)
			if overlap {
				tn.freeing = func() { wait(time.Second) }
			}
			done := make(chan error, 1)
			go func() { done <- tn.unprepare(t, first) }()
			synctest.Wait()
			err := tn.prepare(t, next)[next.UID].Err
			must(t, <-done)
			must(t, err)

			tn.kernel = equippedHost(t)
			tn.boot = "boot-2"
			tn.start(t)
			must(t, tn.Ready("uid-p1")) // the record must not expect vfio-pci
		})
	}
}

// A pod that had a link does not silently get VFIO device nodes instead.
func TestVFBoundToVFIOAfterReboot(t *testing.T) {
	tn := newTestNode(t, equippedHost(t))
	c := tn.claim(deviceName(0), `{"vlan":5}`)
	tn.mustPrepare(t, c)
	tn.kernel = equippedHost(t)
	tn.boot = "boot-2"
	must(t, tn.kernel.Rebind(vf0, "vfio-pci"))
	tn.start(t)
	expectText(t, tn.Ready("uid-p1"), "no longer bound to igbvf")
	must(t, tn.kernel.Rebind(vf0, "igbvf"))
	tn.mustPrepare(t, c)
}

// A new VF gets its link before its RDMA device, and the setup after a reboot can run in between.
func TestRDMADeviceAppearsAfterSetup(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	tn.kernel.ExclusiveRDMA()
	c := tn.claim(deviceName(0), "")
	tn.mustPrepare(t, c)
	tn.kernel.ChangeFunction(vf0, func(f *pci.Function) { f.RDMA = "mlx5_1" })
	must(t, tn.attach(t, tn.kernel.AddNamespace("/run/netns/s1")))
	spec, _ := os.ReadFile(tn.cdiPath(c.UID))
	expectText(t, string(spec), "/dev/infiniband/uverbs0") // renumbered by the move
	onHost, _ := tn.kernel.RDMA(vf0)
	expect(t, "RDMA device on the host", "", onHost.Name)
}

// After a kill at any step of a transfer or of the setup after a reboot, the pod gets the claim's
// settings and Unprepare restores the host.
func TestKillWhileSettingUpAgain(t *testing.T) {
	for kind, parameters := range map[string]string{"link": linkParameters, "VFIO": vfioParameters} {
		for _, cause := range []string{"transfer", "reboot"} {
			bubble(t, kind+" "+cause, func(t *testing.T) {
				t.Helper()
				for n, killed := 0, true; killed; n++ {
					tn := newTestNode(t, equippedHost(t))
					before := tn.kernel.Snapshot()
					c := tn.claim(deviceName(0), parameters)
					tn.mustPrepare(t, c)
					prepared := tn.kernel.Snapshot()

					if cause == "reboot" {
						tn.kernel = equippedHost(t)
						tn.boot = "boot-2"
						killed = tn.killAt(t, n, func() { tn.start(t) })
					} else {
						ns := tn.kernel.AddNamespace("/run/netns/s1")
						must(t, tn.attach(t, ns))
						killed = tn.killAt(t, n, func() { _ = tn.passOn(t.Context(), c.UID, "uid-p1", "uid-p2") })
						must(t, tn.passOn(t.Context(), c.UID, "uid-p1", "uid-p2"))
						expect(t, "devices of the next pod", 1, len(tn.rows.OfPod("uid-p2")))
						tn.kernel.DestroyNamespace(ns.Path)
					}

					for _, object := range []string{"function " + string(vf0), "vf " + string(vf0)} {
						expect(t, fmt.Sprint(object, " after a kill at step ", n), prepared[object], tn.kernel.Snapshot()[object])
					}
					must(t, tn.unprepare(t, c))
					expect(t, fmt.Sprint("host after a kill at step ", n), before, tn.kernel.Snapshot())
					tn.expectClean(t)
				}
			})
		}
	}
}

// With the journal lost, the claim's status restores every kind of device, also after a kill.
func TestKillWhileRestoringFromStatus(t *testing.T) {
	for name, c := range map[string]struct{ device, parameters string }{
		"VF":        {deviceName(0), linkParameters},
		"whole NIC": {"nic-eth1", linkParameters},
		"VFIO":      {deviceName(0), vfioParameters},
	} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			for n, killed := 0, true; killed; n++ {
				tn := newTestNode(t, equippedHost(t))
				before := tn.kernel.Snapshot()
				claim := tn.claim(c.device, c.parameters)
				tn.mustPrepare(t, claim)
				ns := tn.kernel.AddNamespace("/run/netns/s1")
				must(t, tn.attach(t, ns))
				if c.parameters == linkParameters {
					tn.kernel.ChangeLink(ns, "net1", func(l *kernel.Link) { l.Flags.Promisc = true })
				}
				tn.kernel.DestroyNamespace(ns.Path)
				tn.api.end(claim)
				tn.dir = t.TempDir()
				tn.start(t)
				killed = tn.killAt(t, n, func() { _ = tn.unprepare(t, claim) })
				must(t, tn.unprepare(t, claim))
				expect(t, fmt.Sprint("host after a kill at step ", n), before, tn.kernel.Snapshot())
				tn.expectClean(t)
			}
		})
	}
}

// A pod with several VFs can tell which request each belongs to.
func TestEnvironmentOfSeveralVFs(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	c := newClaim("web-data-x7k2p", "p1", nil, 0, 1, 2)
	c.Annotations = map[string]string{resourceapi.PodResourceClaimAnnotation: "data"}
	for i, request := range []string{"up-link/fast", "up-link/fast", "down"} {
		r := &c.Status.Allocation.Devices.Results[i]
		r.Request = request
		r.Device = deviceName(i)
	}
	tn.api.add(c)
	env, _ := tn.edits(t, c)
	two := string(vf0 + "," + kerneltest.VFAddr(pf, 1))
	expect(t, "environment", []string{
		"PCIDEVICE_NETWORKDRIVER_CILIUM_IO_SRIOV_POOL=" + two + "," + string(kerneltest.VFAddr(pf, 2)), "PCIDEVICE_DATA_UP_LINK=" + two,
	}, env)
}
