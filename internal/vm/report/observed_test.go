// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// tapFixture is a VM without a guest agent or IPAM. Its launcher's namespace and tap are real.
type tapFixture struct {
	*fixture
	t       *testing.T
	libvirt *libvirttest.Fake
	proc    string
	netns   *kernel.Netns
}

const (
	tappedPod = "0123abcd-0000"
	tapXML    = "<target dev='tap0' managed='no'/><alias"
)

func newTapFixture(t *testing.T) *tapFixture {
	t.Helper()
	f := &tapFixture{fixture: newFixture(t, 1), t: t, libvirt: libvirttest.New("ns_vm0"), proc: t.TempDir(), netns: kerneltest.Netns(t)}
	f.libvirt.XML = strings.Replace(libvirttest.XML("ns_vm0", "disconnected"), "<alias", tapXML, 1)
	t.Cleanup(f.libvirt.Drop)
	// The first process is outside the pod's network, as conmon is.
	for pid, netns := range map[string]string{"1": "/proc/thread-self/ns/net", "2": f.netns.Path()} {
		dir := filepath.Join(f.proc, pid)
		if err := errors.Join(
			os.MkdirAll(dir+"/ns", 0o700), os.Symlink(netns, dir+"/ns/net"),
			os.WriteFile(dir+"/cgroup", []byte("0::/kubepods/pod"+tappedPod+"/compute\n"), 0o600),
		); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

func (f *tapFixture) run(mode Mode, changes ...func(*Reporter)) (r *Reporter, stop func()) {
	f.t.Helper()
	r, stop = f.start(f.t, mode, slices.Concat([]func(*Reporter){
		dialing(func() (net.Conn, error) { return f.libvirt.Dial(), nil }),
		func(r *Reporter) {
			r.cfg.ObservedAddresses = true
			r.processes = source.NewProcesses(f.proc)
			r.cfg.Times.Fast = 20 * time.Millisecond
			r.cfg.Times.Slow = 20 * time.Millisecond
			r.cfg.Times.Grace = 200 * time.Millisecond
			r.cfg.Pods = func(string) (Pod, bool) { return Pod{Namespace: "ns", UID: tappedPod}, !f.noPods.Load() }
		},
	}, changes)...)
	f.t.Cleanup(stop)
	return r, stop
}

func (f *tapFixture) editDomain(from, to string) {
	f.libvirt.Set(func() { f.libvirt.XML = strings.Replace(f.libvirt.XML, from, to, 1) })
}

// shows waits until the agent's view of the VM satisfies wanted.
func (f *tapFixture) shows(r *Reporter, what string, wanted func(vm *snapshot.VM) bool) {
	f.t.Helper()
	eventually.NoError(f.t, what, func() error {
		if all := r.VMIs(); len(all) != 1 || !wanted(&all[0]) {
			return fmt.Errorf("got %+v", all)
		}
		return nil
	})
}

func (f *tapFixture) send(wire *os.File, addr netip.Addr) {
	f.t.Helper()
	if _, err := wire.Write(kerneltest.ARP([6]byte{2, 0, 0, 0, 0, 1}, addr)); err != nil {
		f.t.Fatal(err)
	}
}

// announce sends the first of want until all of them are observed.
func (f *tapFixture) announce(r *Reporter, wire *os.File, want ...string) {
	f.t.Helper()
	f.shows(r, fmt.Sprint("the observed addresses ", want), func(vm *snapshot.VM) bool {
		f.send(wire, netip.MustParseAddr(want[0]))
		return len(vm.Interfaces) == 1 && slices.Equal(vm.Interfaces[0].Observed, want) && len(vm.Warnings) == 0
	})
}

func (f *tapFixture) reports(r *Reporter, want string) {
	f.t.Helper()
	eventually.NoError(f.t, "a report with "+want, func() error {
		if s := cachedReport(r, 0).Status; s.Addresses != want || s.Node != r.cfg.Node {
			return fmt.Errorf("got %+v", s)
		}
		return nil
	})
}

// sockets waits until the launcher's namespace has that many packet sockets.
func (f *tapFixture) sockets(want int) {
	f.t.Helper()
	eventually.NoError(f.t, fmt.Sprint(want, " packet sockets"), func() error {
		got := 0
		fds, err := filepath.Glob("/proc/self/fd/*")
		for _, path := range fds {
			if isPacketSocket(path) {
				got++
			}
		}
		if got != want {
			return fmt.Errorf("got %d", got)
		}
		return err
	})
}

func isPacketSocket(fd string) bool {
	name := make([]byte, 32)
	n, err := unix.Getxattr(fd, "system.sockprotoname", name)
	return err == nil && unix.ByteSliceToString(name[:n]) == "PACKET"
}

func warns(code vmistatus.Code) func(*snapshot.VM) bool {
	return func(vm *snapshot.VM) bool {
		return slices.ContainsFunc(vm.Warnings, func(w vmistatus.Warning) bool { return w.Code == code })
	}
}

func TestObservedAddressFollowsTheNIC(t *testing.T) {
	f := newTapFixture(t)
	r, _ := f.run(Observe)
	f.shows(r, "a warning that the tap is missing", warns(vmistatus.SourceUnreadable))
	wire := kerneltest.Tap(t, f.netns, "tap0")
	f.announce(r, wire, "192.0.2.7")
	f.announce(r, wire, "192.0.2.8", "192.0.2.7")

	wire.Close()
	wire = kerneltest.Tap(t, f.netns, "tap0")
	f.announce(r, wire, "192.0.2.9", "192.0.2.8", "192.0.2.7")

	f.editDomain("ua-default", "ua-unplugged")
	f.sockets(0)
	f.editDomain("ua-unplugged", "ua-default")
	f.announce(r, wire, "192.0.2.10")

	f.noPods.Store(true)
	r.PodChanged(tappedPod)
	f.sockets(0)
}

func TestOtherSourcesOutrankObservedAddress(t *testing.T) {
	f := newTapFixture(t)
	wire := kerneltest.Tap(t, f.netns, "tap0")
	var status atomic.Value
	status.Store("")
	r, _ := f.run(Observe, func(r *Reporter) {
		r.cfg.Pods = func(string) (Pod, bool) {
			return Pod{Namespace: "ns", UID: tappedPod, NetworkStatus: status.Load().(string)}, true
		}
	})
	for _, c := range []struct {
		source  string
		on, off func()
		want    []string
	}{
		{"the guest agent", func() { f.editDomain("disconnected", "connected") }, func() { f.editDomain("connected", "disconnected") }, []string{"10.0.0.5"}},
		{"the pod", func() { status.Store(`[{"default":true,"ips":["10.244.0.9"]}]`) }, func() { status.Store("") }, []string{"10.244.0.9"}},
		{"a link that is down", func() { f.editDomain("<target dev", "<link state='down'/><target dev") }, func() { f.editDomain("<link state='down'/>", "") }, nil},
		{"masquerade", func() { f.applyVMI(0, "masquerade", "") }, func() {}, nil},
	} {
		f.shows(r, "the observed address before "+c.source, func(vm *snapshot.VM) bool {
			f.send(wire, netip.MustParseAddr("192.0.2.7"))
			return len(vm.Interfaces) == 1 && slices.Equal(vm.Interfaces[0].Shown(), []string{"192.0.2.7(observed)"})
		})
		c.on()
		f.shows(r, fmt.Sprint(c.want, " with ", c.source), func(vm *snapshot.VM) bool { return slices.Equal(vm.Interfaces[0].Shown(), c.want) })
		f.sockets(0)
		c.off()
	}
}

func TestAddressesAreNotObservedByDefault(t *testing.T) {
	f := newTapFixture(t)
	kerneltest.Tap(t, f.netns, "tap0")
	r, _ := f.run(Report, func(r *Reporter) { r.cfg.ObservedAddresses = false })
	waitCondition(t, r, v1alpha1.ConditionReadable, metav1.ConditionTrue, "DomainRead")
	if n := len(r.stateOf(0).listeners); n != 0 {
		t.Errorf("%d listeners, want none", n)
	}
}

func TestObservedAddressIsNeitherPublishedNorADifference(t *testing.T) {
	f := newTapFixture(t)
	r, _ := f.run(Publish, noDelay)
	f.announce(r, kerneltest.Tap(t, f.netns, "tap0"), "192.0.2.7")
	f.editDomain("<alias", "<driver queues='2'/><alias") // causes a write
	f.shows(r, "the status to be published", func(vm *snapshot.VM) bool {
		return vm.Interfaces[0].QueueCount == 2 && len(vm.Notes)+len(vm.Differs) == 0
	})
	if vmi := fmt.Sprint(f.api.Object("virtualmachineinstances", "ns", "vm0")); strings.Contains(vmi, "192.0.2.7") {
		t.Errorf("got %s, want no observed address", vmi)
	}
}

// The guest sends nothing after the first agent has stopped.
func TestObservedAddressSurvivesRestartAndMigration(t *testing.T) {
	const want = "default=192.0.2.7(observed)"
	const status = `[{name: default, mac: "02:00:00:00:00:01"}]`
	f := newTapFixture(t)
	f.applyVMI(0, "bridge", status)
	r, stop := f.run(Report)
	f.announce(r, kerneltest.Tap(t, f.netns, "tap0"), "192.0.2.7")
	f.reports(r, want)
	if i := cachedReport(r, 0).Status.Interfaces[0]; i.IP != "" || !slices.Equal(i.ObservedAddresses, []string{"192.0.2.7"}) {
		t.Errorf("got %+v, want the address only in observedAddresses", i)
	}
	stop()

	observed := func(vm *snapshot.VM) bool { return len(vm.Interfaces) == 1 && len(vm.Interfaces[0].Observed) == 1 }
	f.api.ResetRequests()
	r, stop = f.run(Report)
	f.shows(r, "the address after a restart", observed)
	stop()
	if n := f.writes(); n != 0 {
		t.Errorf("%d writes after a restart, want none", n)
	}

	moveTo := func(uid string) {
		f.api.Apply(`{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance,
  metadata: {namespace: ns, name: vm0, uid: ` + uid + `, labels: {kubevirt.io/nodeName: target}},
  spec: {domain: {devices: {interfaces: [{name: default, bridge: {}}]}}, networks: [{name: default, pod: {}}]},
  status: {phase: Running, activePods: {vm0: target}, interfaces: ` + status + `}}`)
	}
	moveTo("uid-vm0")
	f.libvirt.SetDomains()
	r, _ = f.run(Report, func(r *Reporter) {
		r.cfg.Node = "target"
		r.newCaches()
	})
	waitCondition(t, r, v1alpha1.ConditionReadable, metav1.ConditionFalse, reasonUnreadable)
	f.reports(r, want)
	f.libvirt.SetDomains("ns_vm0")
	f.libvirt.SendEvent()
	waitCondition(t, r, v1alpha1.ConditionReadable, metav1.ConditionTrue, "DomainRead")
	f.shows(r, "the address on the target", observed)
	f.reports(r, want)

	f.api.Delete("virtualmachineinstances", "ns", "vm0")
	moveTo("restarted")
	f.reports(r, "")
}

// The bounds are in proportion to the time taken, so they hold on a slow machine.
func TestFloodingGuestCausesBoundedWork(t *testing.T) {
	f := newTapFixture(t)
	wire := kerneltest.Tap(t, f.netns, "tap0")
	var reads atomic.Int64
	l := &Listener{
		Launcher: source.Launcher{Processes: source.NewProcesses(f.proc), Pod: tappedPod},
		Tap:      "tap0",
		MAC:      [6]byte{2, 0, 0, 0, 0, 1},
		Changed:  func() { reads.Add(1) },
	}
	start := time.Now()
	go l.Run(t.Context())
	addr := netip.MustParseAddr("10.0.0.0")
	eventually.True(t, "reads beyond the first burst", func() bool {
		for range 1000 {
			addr = addr.Next()
			f.send(wire, addr)
		}
		return reads.Load() > 55
	})
	if got, most := reads.Load(), 51+int64(10*time.Since(start).Seconds()); got > most {
		t.Errorf("%d packets were read, want at most %d", got, most)
	}
	if got, _ := l.Addresses(); len(got) != MaxAddresses/2 {
		t.Errorf("got %v, want %d addresses", got, MaxAddresses/2)
	}
}
