// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestUnusableVFsAreWithheld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, newHost(t))
		tn.given(t)
		wait(time.Second)
		expect(t, "problems with a VF in its pod", "[]", tn.withheld(t))
		tn.kernel.ChangeLink(host(), "ens1f0v1", func(l *kernel.Link) { l.Master = "br0" })
		must(t, tn.kernel.Unbind(kerneltest.VFAddr(pf, 2)))
		wait(time.Second)
		expectText(t, tn.withheld(t), "is a port of br0")
		expectText(t, tn.withheld(t), "has no driver")
		tn.kernel.ChangeLink(host(), "ens1f0v1", func(l *kernel.Link) { l.Master = "" })
		must(t, tn.kernel.Bind(kerneltest.VFAddr(pf, 2), "igbvf"))
		wait(time.Second)
		expect(t, "problems", "[]", tn.withheld(t))
	})
}

func TestUnprepareEndsInBoundedTime(t *testing.T) {
	for _, parameters := range []string{linkParameters, vfioParameters} {
		synctest.Test(t, func(t *testing.T) {
			tn := newTestNode(t, equippedHost(t))
			before := tn.kernel.Snapshot()
			c := tn.claim(deviceName(0), parameters)
			tn.mustPrepare(t, c)
			held := tn.kernel.AddNamespace("/run/netns/held")
			closed := make(chan struct{})
			if parameters == vfioParameters {
				tn.kernel.Block("Unbind", closed) // a process has the device open
			} else {
				tn.moveVF(t, host(), held)
			}

			expectText(t, tn.unprepare(t, c), "stop any process")
			wait(releaseGrace)
			must(t, tn.unprepare(t, c))
			expectText(t, tn.api.texts(), "DeviceWithheld")
			expectText(t, tn.withheld(t), "could not be restored after claim default/c1")
			if parameters == linkParameters {
				tn.start(t)
				expectText(t, tn.withheld(t), "could not be restored")
			}

			close(closed)
			tn.kernel.DestroyNamespace(held.Path)
			tn.api.remove(c)
			go tn.Run(t.Context())
			wait(lastPause)
			expect(t, "problems", "[]", tn.withheld(t))
			expect(t, "host", before, tn.kernel.Snapshot())
			tn.expectClean(t)
		})
	}
}

// A VF that was recreated under a running pod returns to it, also if the agent dies meanwhile.
func TestRecreatedVFReturnsToPod(t *testing.T) {
	for n, killed := 0, true; killed; n++ {
		tn := newTestNode(t, newHost(t))
		ns := tn.kernel.AddNamespace("/run/netns/s1")
		tn.mustPrepare(t, tn.claim(deviceName(0), linkParameters))
		must(t, tn.attach(t, ns))
		running := tn.kernel.Snapshot()
		must(t, errors.Join(tn.kernel.SetNumVFs(pf, 0), tn.kernel.SetNumVFs(pf, vfs)))
		killed = tn.killAt(t, n, func() { _ = tn.attach(t, ns) })
		must(t, tn.attach(t, ns))
		expect(t, fmt.Sprint("after a kill at step ", n), running, tn.kernel.Snapshot())
	}
}

func TestFirstPodOfSharedClaimRuns(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	c := tn.claim(deviceName(0), "")
	for _, step := range []struct {
		pods []string
		want types.UID
	}{{[]string{"p1", "p2"}, "uid-p1"}, {[]string{"p2", "p1"}, "uid-p1"}, {[]string{"p2", "p3"}, "uid-p2"}} {
		tn.api.share(c, step.pods...)
		tn.mustPrepare(t, c)
		expect(t, fmt.Sprint("holder among ", step.pods), step.want, tn.rows.OfClaim(c.UID)[0].PodUID)
	}
}

func TestPrepareWaitsForResetAndRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, newHost(t))
		tn.kernel.Fail("SetVF", syscall.EAGAIN, 3)
		first, _ := tn.given(t)
		next := vfClaim()
		next.Name, next.UID = "c2", "uid-c2"
		tn.api.add(next)
		tn.freeing = func() { wait(time.Second) }
		done := make(chan error, 1)
		go func() { done <- tn.unprepare(t, first) }()
		synctest.Wait()
		tn.mustPrepare(t, next)
		must(t, <-done)
	})
}

func TestVLANInSwitchdevMode(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	tn.kernel.Switchdev(pf)
	c := tn.claim(deviceName(0), `{"vlan":5}`)
	expectText(t, tn.prepare(t, c)[c.UID].Err, "put the PF in legacy mode")
	tn.expectClean(t)
}

func TestNothingPassesToTheNextPod(t *testing.T) {
	for _, source := range []string{"journal", "status", "Cilium's status"} {
		t.Run(source, func(t *testing.T) {
			m := equippedHost(t)
			if source == "Cilium's status" { // which does not save the previous VLAN
				m = newHost(t)
			}
			tn := newTestNode(t, m)
			before := m.Snapshot()
			c, ns := tn.given(t)
			m.ChangeLink(ns, "sriov0", func(l *kernel.Link) {
				l.MAC = mac(9)
				l.Flags = kernel.LinkFlags{Promisc: true, NoARP: true}
			})
			m.DestroyNamespace(ns.Path)
			if source == "Cilium's status" {
				c = preparedByCilium("c1", "p1", `{"Manager":"sr-iov","Dev":{"Addr":"0000:03:10.0","KernelIfaceName":"ens1f0v0"},"Config":{"vlan":1001}}`, 0)
				tn.api.add(c)
			}

			if source != "journal" {
				tn.api.set(func() { clear(tn.api.pods) })
				tn.dir = t.TempDir()
				tn.start(t)
			}

			for range 2 {
				must(t, tn.unprepare(t, c))
				expect(t, "host", before, m.Snapshot())
			}
			tn.expectClean(t)
		})
	}
}

// Neither a pod nor an Unprepare leads to this claim, and its status disappears.
func TestAbandonedClaimIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, newHost(t))
		before := tn.kernel.Snapshot()
		must(t, tn.kernel.SetVF(pf, 0, kernel.VFChange{VLAN: new(1001)}))
		tn.AdoptAbandoned(preparedByCilium("c1", "p1", `{"Manager":"sr-iov","Dev":{"Addr":"0000:03:10.0","KernelIfaceName":"ens1f0v0"},"Config":{"vlan":1001}}`, 0), driver)
		go tn.Run(t.Context())
		wait(time.Second)
		expect(t, "reserved devices", 1, len(tn.rows.Allocations()))
		wait(2 * orphanGrace)
		expect(t, "host", before, tn.kernel.Snapshot())
		tn.expectClean(t)
	})
}
