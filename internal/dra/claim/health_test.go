// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// watchedPod is a pod with a VF, on a node whose agent runs its background work.
type watchedPod struct {
	*testNode
	t       *testing.T
	claimed *resourceapi.ResourceClaim
	ns      kernel.Namespace

	mu      sync.Mutex
	kubelet []kubeletplugin.DeviceHealth // the last report
}

func newWatchedPod(t *testing.T, parameters string) *watchedPod {
	t.Helper()
	return watchPod(t, newTestNode(t, equippedHost(t)), parameters)
}

func watchPod(t *testing.T, tn *testNode, parameters string) *watchedPod {
	t.Helper()
	p := &watchedPod{testNode: tn, t: t, claimed: tn.claim(deviceName(0), parameters), ns: tn.kernel.AddNamespace("/run/netns/s1")}
	tn.mustPrepare(t, p.claimed)
	must(t, tn.attach(t, p.ns))
	reports := make(chan kubeletplugin.DeviceHealthReport)
	go tn.Run(t.Context())
	go func() {
		defer close(reports)
		must(t, tn.plugin.WatchHealthStatus(t.Context(), reports))
	}()
	go func() {
		for report := range reports {
			p.mu.Lock()
			p.kubelet = report.Devices
			p.mu.Unlock()
		}
	}()
	p.expectHealth("")
	return p
}

// expectHealth checks the condition, the kubelet's view and the pod's event, well before the periodic check.
func (p *watchedPod) expectHealth(fault string) {
	p.t.Helper()
	wait(2 * checkPause)
	p.mu.Lock()
	defer p.mu.Unlock()
	ready := p.api.devices(p.claimed)[0].Conditions[0]
	if len(p.kubelet) != 1 || p.kubelet[0].PoolName != "n1/sriov-pool" || p.kubelet[0].DeviceName != deviceName(0) {
		p.t.Fatalf("the kubelet got %+v, want the claim's device", p.kubelet)
	}
	got := fmt.Sprint(ready.Status, " ", p.kubelet[0].Health)
	if fault == "" {
		expect(p.t, "condition and health", "True Healthy", got)
		return
	}
	expect(p.t, "condition and health", "False Unhealthy", got)
	expectText(p.t, ready.Message, fault)
	expectText(p.t, p.kubelet[0].Message, fault)
	expectText(p.t, p.api.texts(), "Pod p1: DeviceUnhealthy: Device "+deviceName(0)+" of claim default/c1 cannot carry traffic: "+ready.Message)
}

const addressed = `{"podIfName":"net1","vlan":5,"trust":"on","mtu":1400,"ipv4Addr":"192.0.2.10/24"}`

func TestRecreatedVFReturnsToItsRunningPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWatchedPod(t, addressed)
		before := p.kernel.Snapshot()
		must(t, p.kernel.SetNumVFs(pf, 0))
		p.expectHealth("VF 0000:03:10.0 no longer exists")
		must(t, p.kernel.SetNumVFs(pf, vfs))
		p.kernel.ChangeFunction(vf0, func(f *pci.Function) { f.RDMA = "mlx5_1" })
		p.kernel.ChangeLink(host(), "ens1f0v0", func(l *kernel.Link) { l.MAC = net.HardwareAddr{2, 9, 9, 9, 9, 9} })
		p.expectHealth("")
		expect(t, "node", before, p.kernel.Snapshot())
		expectText(t, p.api.texts(), "Pod p1: DeviceRecovered")
		wait(time.Minute)
		expect(t, "announcements of the two hand-overs", 6, p.kernel.Count("Announce"))
	})
}

func TestDriverReloadBetweenTwoChecksIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWatchedPod(t, addressed)
		before := p.kernel.Snapshot()
		must(t, p.kernel.Unbind(vf0))
		must(t, p.kernel.Bind(vf0, "igbvf"))
		p.expectHealth("")
		expect(t, "node", before, p.kernel.Snapshot())
		expectText(t, p.api.texts(), "Pod p1: DeviceRecovered")
	})
}

func TestPFThatIsDownIsReportedAndItsVFsAreWithheld(t *testing.T) {
	for name, parameters := range map[string]string{"link": addressed, "VFIO": vfioParameters} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			p := newWatchedPod(t, parameters)
			p.kernel.SetCarrier("ens1f0", false)
			p.expectHealth("PF ens1f0 has no carrier")
			p.kernel.ChangeLink(host(), "ens1f0", func(l *kernel.Link) { l.Up = false })
			p.expectHealth("PF ens1f0 is down")
			expect(t, "withheld VFs", vfs-1, strings.Count(p.withheld(t), "PF ens1f0 is down"))
			p.kernel.SetCarrier("ens1f0", true)
			p.kernel.ChangeLink(host(), "ens1f0", func(l *kernel.Link) { l.Up = true })
			p.expectHealth("")
			expect(t, "problems", "[]", p.withheld(t))
		})
	}
}

func TestMTUAboveThePFsIsReportedOnConnectX(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWatchedPod(t, `{"podIfName":"net1","mtu":9000,"linkState":"enable"}`) // healthy on another card
		p.kernel.ChangeFunction(pf, func(f *pci.Function) { f.Driver = "mlx5_core" })
		wait(checkInterval)
		expectText(t, p.api.texts(), "cannot carry all traffic: PF ens1f0 drops large frames, because its MTU is 1500 and the claim's is 9000")
		expectText(t, p.api.devices(p.claimed)[0].Conditions[0].Message, "ip link set ens1f0 mtu 9000")
		p.kernel.ChangeLink(host(), "ens1f0", func(l *kernel.Link) { l.MTU = 9000 })
		wait(checkInterval)
		p.expectHealth("")
	})
}

func TestLinkThatCannotReturnIsReportedOnceAndRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWatchedPod(t, addressed)
		p.kernel.Fail("Move", syscall.EIO)
		must(t, p.kernel.Unbind(vf0))
		must(t, p.kernel.Bind(vf0, "igbvf"))
		p.expectHealth("its interface is missing from the pod")
		recordAndEvents := func() string {
			data, err := os.ReadFile(p.dir + "/handovers/s1.jsonl")
			must(t, err)
			return string(data) + p.api.texts()
		}
		before := recordAndEvents()
		wait(10 * time.Minute)
		expect(t, "record and events", before, recordAndEvents())
		p.kernel.Fail("Move", nil)
		wait(checkInterval)
		p.expectHealth("")
	})
}

func TestStoppingSandboxDoesNotGetItsLinkBack(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	c := tn.claimVFs(2, `{}`)
	ns := tn.kernel.AddNamespace("/run/netns/s1")
	tn.mustPrepare(t, c)
	must(t, tn.attach(t, ns))
	tn.kernel.Fail("Move ens1f0v0", syscall.EIO)
	expectText(t, tn.handover.Detach(t.Context(), "s1"), "input/output error")
	before := tn.kernel.Snapshot()
	must(t, tn.checkDevices(t.Context()))
	expect(t, "node", before, tn.kernel.Snapshot())
}

func TestKillAtEveryStepOfAVFsReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for n, killed := 0, true; killed; n++ {
			tn := newTestNode(t, newHost(t))
			ns := tn.kernel.AddNamespace("/run/netns/s1")
			idle := tn.kernel.Snapshot()
			c := tn.claim(deviceName(0), addressed)
			tn.mustPrepare(t, c)
			must(t, tn.attach(t, ns))
			running := tn.kernel.Snapshot()
			must(t, tn.kernel.SetNumVFs(pf, 0))
			must(t, tn.kernel.SetNumVFs(pf, vfs))
			killed = tn.killAt(t, n, func() { _ = tn.checkDevices(t.Context()) })
			must(t, tn.checkDevices(t.Context()))
			expect(t, fmt.Sprint("node after a kill at step ", n), running, tn.kernel.Snapshot())
			must(t, tn.unprepare(t, c))
			expect(t, "released node", idle, tn.kernel.Snapshot())
		}
	})
}

func TestAnnouncementSurvivesAKillBeforeCarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tn := newTestNode(t, newHost(t))
		tn.kernel.Fail("Announce", kernel.ErrNotForwarding)
		tn.mustPrepare(t, tn.claim(deviceName(0), addressed))
		must(t, tn.attach(t, tn.kernel.AddNamespace("/run/netns/s1")))
		must(t, tn.handover.Close())
		tn.kernel.Fail("Announce", nil)
		before := tn.kernel.Count("Announce")
		tn.start(t)
		synctest.Wait()
		expect(t, "announcements after the restart", 1, tn.kernel.Count("Announce")-before)
	})
}
