// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/vmistatus"
)

// Neither polling nor an agent restart causes a write. BenchmarkSteady500 checks a full node.
func TestIdleVMsCauseNoWrites(t *testing.T) {
	for _, mode := range []Mode{Publish, Report} {
		t.Run(string(mode), func(t *testing.T) {
			f := newFixture(t, 25)
			r, stop := f.start(t, mode)
			defer func() { stop() }()
			f.waitSettled(t, r)
			stop()

			f.api.ResetRequests()
			r, stop = f.start(t, mode)
			f.waitReadSince(t, r, time.Time{})
			f.waitSettled(t, r)
			for range 2 {
				now := time.Now()
				r.pokeAll()
				f.waitReadSince(t, r, now)
			}
			if n := f.writes(); n != 0 {
				t.Errorf("%d writes", n)
			}
		})
	}
}

// A hung libvirt delays no other VM, and its own VMI keeps its status.
func TestStuckMachine(t *testing.T) {
	f := newFixture(t, 3)
	var asked atomic.Int32
	f.applyVMI(1, "bridge", `[{name: default, ipAddress: 10.7.7.7, ipAddresses: [10.7.7.7]}]`)
	r, stop := f.start(t, Publish, func(r *Reporter) {
		usual := r.dial
		r.dial = func(pod string) func(context.Context) (net.Conn, error) {
			if pod != vmName(1) {
				return usual(pod)
			}
			return func(context.Context) (net.Conn, error) {
				asked.Add(1)
				here, there := net.Pipe()
				t.Cleanup(func() { there.Close() })
				return here, nil
			}
		}
	})

	written := func(i int) string {
		vmi := r.get("ns/" + vmName(i))
		if vmi == nil || len(vmi.Status.Interfaces) != 1 {
			return ""
		}
		return vmi.Status.Interfaces[0].IP
	}
	eventually.True(t, "the others are written", func() bool {
		return asked.Load() > 0 && written(0) == "10.0.0.5" && written(2) == "10.0.0.5"
	})

	now := time.Now()
	r.pokeAll()
	eventually.True(t, "the others are read again", func() bool {
		return r.stateOf(0).snapshot.GuestAt.After(now) && r.stateOf(2).snapshot.GuestAt.After(now)
	})
	if got := written(1); got != "10.7.7.7" {
		t.Errorf("the hung VM has %q, want its previous address", got)
	}
	if all := r.VMIs(); len(all) != 3 || all[1].Fault != "waiting for the first reply from libvirt" {
		t.Errorf("got the VMIs %+v, want three, with the second waiting for libvirt", all)
	}
	stop() // must not block on the hung connection
}

// While only the guest agent hangs, domain changes are written and guest data is kept.
func TestStuckAgent(t *testing.T) {
	f := newFixture(t, 2)
	f.applyVMI(1, "bridge", `[{name: default, mac: "02:00:00:00:00:01", ipAddress: 10.7.7.7, ipAddresses: [10.7.7.7],
  interfaceName: ens3, infoSource: "domain, guest-agent", queueCount: 1, linkState: up}]`)
	libvirt := libvirttest.New("ns_" + vmName(1))
	libvirt.Mute = true
	libvirt.XML = strings.Replace(libvirt.XML, "<alias", "<link state='down'/><alias", 1)
	defer libvirt.Drop()

	r, stop := f.start(t, Publish, func(r *Reporter) {
		usual := r.dial
		r.dial = func(pod string) func(context.Context) (net.Conn, error) {
			if pod != vmName(1) {
				return usual(pod)
			}
			return func(context.Context) (net.Conn, error) { return libvirt.Dial(), nil }
		}
	})
	defer stop()

	eventually.True(t, "the change of the domain is written", func() bool {
		vmi, other := r.get("ns/"+vmName(1)), r.get("ns/"+vmName(0))
		return vmi != nil && other != nil && len(other.Status.Interfaces) == 1 && vmi.Status.Interfaces[0].LinkState == "down"
	})
	want := []vmistatus.Interface{{
		Name:          "default",
		MAC:           "02:00:00:00:00:01",
		IP:            "10.7.7.7",
		IPs:           []string{"10.7.7.7"},
		InterfaceName: "ens3",
		InfoSource:    "domain, guest-agent",
		QueueCount:    1,
		LinkState:     "down",
	}}
	if d := cmp.Diff(want, r.get("ns/"+vmName(1)).Status.Interfaces); d != "" {
		t.Error("status (-want +got):\n", d)
	}
	if all := r.VMIs(); len(all) != 2 || all[1].Fault != "" || all[1].State != "running" {
		t.Errorf("got the VMIs %+v, want two, with the second running without a fault", all)
	}
}

// A VMI is watched as soon as its pod appears, and forgotten when it is deleted.
func TestPodComesLater(t *testing.T) {
	f := newFixture(t, 1)
	f.noPods.Store(true)
	r, stop := f.start(t, Publish)
	defer stop()

	eventually.True(t, "the pod is expected", func() bool { return r.expectedPods() == 1 })
	if all := r.VMIs(); len(all) != 1 || !strings.Contains(all[0].Fault, "no running launcher pod") {
		t.Errorf("got the VMIs %+v, want one that lacks a running launcher pod", all)
	}
	f.noPods.Store(false)
	r.PodChanged(vmName(0))
	f.waitSettled(t, r)
	f.noPods.Store(true)
	r.PodChanged(vmName(0))
	eventually.True(t, "the watcher to stop", func() bool {
		_, _, all := r.Counts()
		return all == 0 && r.expectedPods() == 1
	})
	f.api.Delete("virtualmachineinstances", "ns", vmName(0))
	eventually.True(t, "the VMI to be forgotten", func() bool { return len(r.VMIs()) == 0 && r.expectedPods() == 0 })
}

// Removing the CRD stops all watchers, and reinstalling it restarts them.
func TestCRDRemoved(t *testing.T) {
	f := newFixture(t, 1)
	r, stop := f.start(t, Publish, func(r *Reporter) { r.vmis.Timing.Poll = 10 * time.Millisecond })
	defer stop()
	f.waitSettled(t, r)
	f.api.Inject(kubetest.Fault{Verb: "list", Resource: "virtualmachineinstances", Status: http.StatusNotFound})
	f.api.Inject(kubetest.Fault{Verb: "watch", Resource: "virtualmachineinstances", Status: http.StatusNotFound})
	f.api.Compact()
	eventually.True(t, "nothing is watched", func() bool {
		_, _, all := r.Counts()
		return all == 0 && len(r.VMIs()) == 0
	})
	f.api.Heal()
	f.waitSettled(t, r)
}

// The patch applies to lists that do not round-trip through Go types, and preserves unknown fields.
func TestPatchOfAnyList(t *testing.T) {
	for name, c := range map[string]struct{ before, newer string }{
		"a newer field": {`[{name: default, ipAddress: 10.9.9.9, ipAddresses: [10.9.9.9], newerField: x}]`, "x"},
		"empty":         {`[]`, ""},
		"a zero":        {`[{name: default, ipAddress: 10.9.9.9, ipAddresses: [10.9.9.9], queueCount: 0}]`, ""},
		"null":          {`null`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1)
			f.applyVMI(0, "bridge", c.before)
			r, stop := f.start(t, Publish)
			defer stop()
			eventually.True(t, "the guest's address is written", func() bool {
				vmi := r.get("ns/" + vmName(0))
				return vmi != nil && len(vmi.Status.Interfaces) == 1 && vmi.Status.Interfaces[0].IP == "10.0.0.5"
			})
			status, _ := f.api.Object("virtualmachineinstances", "ns", vmName(0))["status"].(map[string]any)
			list, _ := status["interfaces"].([]any)
			entry, _ := list[0].(map[string]any)
			if newer, _ := entry["newerField"].(string); newer != c.newer {
				t.Errorf("%v: the newer field is %q, want %q", entry, newer, c.newer)
			}
		})
	}
}

// Observe mode counts differences and writes nothing.
func TestObserve(t *testing.T) {
	f := newFixture(t, 3)
	r, stop := f.start(t, Observe, noDelay)
	defer stop()
	f.waitReadSince(t, r, time.Time{})
	eventually.True(t, "all differ", func() bool {
		differ, _, all := r.Counts()
		return differ == 3 && all == 3
	})
	assert.Zero(t, f.writes()+f.events.count("\n"), "writes and events")
	for _, vm := range r.VMIs() {
		require.Len(t, vm.Interfaces, 1)
		assert.Equal(t, "eth0", vm.Interfaces[0].InterfaceName)
		assert.NotEmpty(t, vm.Differs)
		assert.Empty(t, vm.Fault)
	}
	_, err := r.Record(t.Context(), "ns", "vm1")
	assert.NoError(t, err)
	_, err = r.Record(t.Context(), "ns", "none")
	assert.Error(t, err, "Record succeeded for an unknown VMI")
}

func TestAnAddressInKubeVirtsStatusCausesAPoll(t *testing.T) {
	t.Setenv(trunkVariable, "1")
	f := newFixture(t, 1)
	r, stop := f.start(t, Report, func(r *Reporter) {
		r.cfg.Times.Fast = time.Hour
		r.cfg.Times.Slow = time.Hour
	})
	defer stop()
	f.waitReadSince(t, r, time.Time{})
	before := time.Now()
	f.applyVMI(0, "bridge", "[{name: default, ipAddresses: [10.0.0.5]}]")
	f.waitReadSince(t, r, before)
}

// BenchmarkSteady500 polls 500 idle VMs, each with a trunk NIC. It reports CPU use at the default poll interval, memory
// per VM and API writes. TestEveryNICsFirstAddressIsPolledFor in package source shows that such VMs reach that interval.
// Use -benchtime 100ms and -count for more samples, because the watchers allow only a few polls in a row.
func BenchmarkSteady500(b *testing.B) {
	const n = 500
	const slow = 2 * time.Minute
	b.Setenv(trunkVariable, "1")
	idle := func(r *Reporter) { r.cfg.Times.Fast = slow } // the first minutes, with their faster polls, are over

	f := newFixture(b, n)
	r, stop := f.start(b, Report, idle)
	f.waitReadSince(b, r, time.Time{})
	f.waitSettled(b, r)
	stop()

	f.api.ResetRequests()
	before := heap()
	r, stop = f.start(b, Report, idle)
	defer func() { stop() }()
	f.waitReadSince(b, r, time.Time{})
	f.waitSettled(b, r)
	kept := (heap() - before) / n

	used := cpu(b)
	looks := 0
	for b.Loop() {
		now := time.Now()
		r.pokeAll()
		f.waitReadSince(b, r, now)
		looks++
	}
	each := (cpu(b) - used) / time.Duration(looks)

	if n := f.writes(); n != 0 {
		b.Errorf("%d writes for idle VMs", n)
	}
	b.ReportMetric(float64(each.Microseconds())/n, "cpu-us/machine")
	b.ReportMetric(100*each.Seconds()/slow.Seconds(), "%core")
	b.ReportMetric(float64(kept), "B/machine")
	b.ReportMetric(float64(f.writes()), "writes")
}

func cpu(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
