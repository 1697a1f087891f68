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
		w := newTestNode(t, newHost(t))
		w.given(t)
		wait(time.Second)
		expect(t, "problems with a VF in its pod", "[]", w.withheld(t))
		w.kernel.ChangeLink(host(), "ens1f0v1", func(l *kernel.Link) { l.Master = "br0" })
		must(t, w.kernel.Unbind(kerneltest.VFAddr(pf, 2)))
		wait(time.Second)
		expectText(t, w.withheld(t), "is a port of br0")
		expectText(t, w.withheld(t), "has no driver")
		w.kernel.ChangeLink(host(), "ens1f0v1", func(l *kernel.Link) { l.Master = "" })
		must(t, w.kernel.Bind(kerneltest.VFAddr(pf, 2), "igbvf"))
		wait(time.Second)
		expect(t, "problems", "[]", w.withheld(t))
	})
}

func TestUnprepareEndsInBoundedTime(t *testing.T) {
	for _, parameters := range []string{linkParameters, vfioParameters} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestNode(t, equippedHost(t))
			before := w.kernel.Snapshot()
			c := w.claim(deviceName(0), parameters)
			w.mustPrepare(t, c)
			held := w.kernel.AddNamespace("/run/netns/held")
			closed := make(chan struct{})
			if parameters == vfioParameters {
				w.kernel.Block("Unbind", closed) // a process has the device open
			} else {
				w.moveVF(t, host(), held)
			}
			expectText(t, w.unprepare(t, c), "stop any process")
			wait(releaseGrace)
			must(t, w.unprepare(t, c))
			expectText(t, w.api.texts(), "DeviceWithheld")
			expectText(t, w.withheld(t), "could not be restored after claim default/c1")
			if parameters == linkParameters {
				w.start(t)
				expectText(t, w.withheld(t), "could not be restored")
			}
			close(closed)
			w.kernel.DestroyNamespace(held.Path)
			w.api.remove(c)
			go w.Run(t.Context())
			wait(lastPause)
			expect(t, "problems", "[]", w.withheld(t))
			expect(t, "host", before, w.kernel.Snapshot())
			w.expectClean(t)
		})
	}
}

// A VF that was recreated under a running pod returns to it, also if the agent dies meanwhile.
func TestRecreatedVFReturnsToPod(t *testing.T) {
	for n, killed := 0, true; killed; n++ {
		w := newTestNode(t, newHost(t))
		ns := w.kernel.AddNamespace("/run/netns/s1")
		w.mustPrepare(t, w.claim(deviceName(0), linkParameters))
		must(t, w.attach(t, ns))
		running := w.kernel.Snapshot()
		must(t, errors.Join(w.kernel.SetNumVFs(pf, 0), w.kernel.SetNumVFs(pf, vfs)))
		killed = w.killAt(t, n, func() { _ = w.attach(t, ns) })
		must(t, w.attach(t, ns))
		expect(t, fmt.Sprint("after a kill at step ", n), running, w.kernel.Snapshot())
	}
}

func TestFirstPodOfSharedClaimRuns(t *testing.T) {
	w := newTestNode(t, newHost(t))
	c := w.claim(deviceName(0), "")
	for _, step := range []struct {
		pods []string
		want types.UID
	}{{[]string{"p1", "p2"}, "uid-p1"}, {[]string{"p2", "p1"}, "uid-p1"}, {[]string{"p2", "p3"}, "uid-p2"}} {
		w.api.share(c, step.pods...)
		w.mustPrepare(t, c)
		expect(t, fmt.Sprint("holder among ", step.pods), step.want, w.rows.OfClaim(c.UID)[0].PodUID)
	}
}

func TestPrepareWaitsForResetAndRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestNode(t, newHost(t))
		w.kernel.Fail("SetVF", syscall.EAGAIN, 3)
		first, _ := w.given(t)
		next := vfClaim()
		next.Name, next.UID = "c2", "uid-c2"
		w.api.add(next)
		w.freeing = func() { wait(time.Second) }
		done := make(chan error, 1)
		go func() { done <- w.unprepare(t, first) }()
		synctest.Wait()
		w.mustPrepare(t, next)
		must(t, <-done)
	})
}

func TestVLANInSwitchdevMode(t *testing.T) {
	w := newTestNode(t, newHost(t))
	w.kernel.Switchdev(pf)
	c := w.claim(deviceName(0), `{"vlan":5}`)
	expectText(t, w.prepare(t, c)[c.UID].Err, "put the PF in legacy mode")
	w.expectClean(t)
}

func TestNothingPassesToTheNextPod(t *testing.T) {
	for _, source := range []string{"journal", "status", "Cilium's status"} {
		t.Run(source, func(t *testing.T) {
			m := equippedHost(t)
			if source == "Cilium's status" { // which does not save the previous VLAN
				m = newHost(t)
			}
			w := newTestNode(t, m)
			before := m.Snapshot()
			c, ns := w.given(t)
			m.ChangeLink(ns, "sriov0", func(l *kernel.Link) {
				l.MAC = mac(9)
				l.Flags = kernel.LinkFlags{Promisc: true, NoARP: true}
			})
			m.DestroyNamespace(ns.Path)
			if source == "Cilium's status" {
				c = preparedByCilium("c1", "p1", `{"Manager":"sr-iov","Dev":{"Addr":"0000:03:10.0","KernelIfaceName":"ens1f0v0"},"Config":{"vlan":1001}}`, 0)
				w.api.add(c)
			}
			if source != "journal" {
				w.api.set(func() { clear(w.api.pods) })
				w.dir = t.TempDir()
				w.start(t)
			}
			for range 2 {
				must(t, w.unprepare(t, c))
				expect(t, "host", before, m.Snapshot())
			}
			w.expectClean(t)
		})
	}
}

// Neither a pod nor an Unprepare leads to this claim, and its status disappears.
func TestAbandonedClaimIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestNode(t, newHost(t))
		before := w.kernel.Snapshot()
		must(t, w.kernel.SetVF(pf, 0, kernel.VFChange{VLAN: new(1001)}))
		w.AdoptAbandoned(preparedByCilium("c1", "p1", `{"Manager":"sr-iov","Dev":{"Addr":"0000:03:10.0","KernelIfaceName":"ens1f0v0"},"Config":{"vlan":1001}}`, 0), driver)
		go w.Run(t.Context())
		wait(time.Second)
		expect(t, "reserved devices", 1, len(w.rows.Allocations()))
		wait(2 * orphanGrace)
		expect(t, "host", before, w.kernel.Snapshot())
		w.expectClean(t)
	})
}
