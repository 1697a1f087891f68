// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/vmistatus"
	"github.com/weftnet/weft/vmistatus/podcache"
)

const correctStatus = `[{name: default, ipAddress: 10.0.0.5, ipAddresses: [10.0.0.5]}]`

// noDelay makes every difference and warning lasting at once.
func noDelay(r *Reporter) { r.lastingAfter = 0 }

func dialing(dial func() (net.Conn, error)) func(*Reporter) {
	return func(r *Reporter) {
		r.dial = func(string) func(context.Context) (net.Conn, error) {
			return func(context.Context) (net.Conn, error) { return dial() }
		}
	}
}

// cachedReport returns the report of VM i, or an empty one.
func cachedReport(r *Reporter, i int) *v1alpha1.VMINetworkReport {
	if report := r.reports.Get("ns", vmName(i)); report != nil {
		return report
	}
	return &v1alpha1.VMINetworkReport{}
}

func waitCondition(t *testing.T, r *Reporter, typ string, status metav1.ConditionStatus, reason string) {
	t.Helper()
	eventually.NoError(t, typ+" to be "+reason, func() error {
		if c := meta.FindStatusCondition(cachedReport(r, 0).Status.Conditions, typ); c == nil || c.Status != status || c.Reason != reason {
			return fmt.Errorf("got %v", c)
		}
		return nil
	})
}

func (f *fixture) vmiJSON() string {
	text, _ := json.Marshal(f.api.Object(resource, "ns", "vm0"))
	return string(text)
}

// edit replaces text in the first VMI.
func (f *fixture) edit(from, to string) { f.api.Apply(strings.ReplaceAll(f.vmiJSON(), from, to)) }

func TestReportConditions(t *testing.T) {
	f := newFixture(t, 1)
	r, stop := f.start(t, Report, noDelay)
	defer stop()
	waitCondition(t, r, "Readable", "True", "DomainRead")
	waitCondition(t, r, "StatusAgrees", "False", reasonDiffers)
	if owner := metav1.GetControllerOf(cachedReport(r, 0)); owner.UID != "uid-vm0" || owner.Kind != "VirtualMachineInstance" {
		t.Errorf("owner %+v", owner)
	}
	f.applyVMI(0, "bridge", correctStatus)
	waitCondition(t, r, "StatusAgrees", "True", "NoLastingDifference")
	f.edit("Running", "Succeeded")
	waitCondition(t, r, "Readable", "False", "NotRunning")
	if events, patches := f.events.count("uid-vm0 "+reasonDiffers), f.api.Count("patch", ""); events != 1 || patches != 0 {
		t.Errorf("%d events and %d patches, want 1 and 0", events, patches)
	}
}

func TestReportIsRecreatedAndFollowsMigration(t *testing.T) {
	f := newFixture(t, 1)
	r, stop := f.start(t, Report)
	defer stop()
	f.waitSettled(t, r)
	deleted := cachedReport(r, 0).UID
	f.api.Delete(v1alpha1.ReportResource, "ns", "vm0")
	eventually.True(t, "a new report", func() bool { uid := cachedReport(r, 0).UID; return uid != "" && uid != deleted })
	stop()

	f.api.ResetRequests()
	f.edit(`"here"`, `"there"`)
	target, stopTarget := f.start(t, Report, func(r *Reporter) {
		r.cfg.Node = "there"
		r.newCaches()
	})
	defer stopTarget()
	eventually.True(t, "the target to take over", func() bool { return cachedReport(target, 0).Status.Node == "there" })
	if n := f.writes(); n != 1 {
		t.Errorf("%d writes, want one update", n)
	}
}

// A restart resets the agent's timers, which must not make the report change and change back.
func TestRestartKeepsReport(t *testing.T) {
	for _, channel := range []string{"connected", "disconnected"} {
		t.Run(channel, func(t *testing.T) {
			f := newFixture(t, 1)
			libvirt := libvirttest.New("ns_vm0")
			libvirt.XML = libvirttest.XML("ns_vm0", channel)
			defer libvirt.Drop()
			fake := dialing(func() (net.Conn, error) { return libvirt.Dial(), nil })
			r, stop := f.start(t, Report, fake, noDelay, func(r *Reporter) { r.cfg.Times.Grace = time.Millisecond })
			defer func() { stop() }()
			waitCondition(t, r, "StatusAgrees", "False", reasonDiffers)
			eventually.True(t, "the guest agent's state", func() bool { return cachedReport(r, 0).Status.GuestAgent == channel })
			if channel == "disconnected" && f.events.count(reasonWarning+" no-address") != 1 {
				t.Error("want one event about the missing address")
			}
			stop()

			f.api.ResetRequests()
			r, stop = f.start(t, Report, fake)
			for range 2 {
				now := time.Now()
				eventually.True(t, "a poll", func() bool { r.pokeAll(); all := r.VMIs(); return len(all) == 1 && all[0].Read.After(now) })
			}
			if n := f.writes(); n != 0 {
				t.Errorf("%d writes after a restart", n)
			}
		})
	}
}

func TestUnreachableLibvirt(t *testing.T) {
	f := newFixture(t, 1)
	libvirt := libvirttest.New("ns_vm0")
	defer libvirt.Drop()
	var attempts atomic.Int32
	var reachable atomic.Bool
	r, stop := f.start(t, Report, func(r *Reporter) { r.cfg.Times.Grace = time.Millisecond }, dialing(func() (net.Conn, error) {
		if reachable.Load() {
			return libvirt.Dial(), nil
		}
		return nil, fmt.Errorf("dial /proc/self/fd/%d: permission denied", attempts.Add(1))
	}))
	defer stop()
	waitCondition(t, r, "Readable", "False", reasonUnreadable)
	waitCondition(t, r, "StatusAgrees", "Unknown", "Unreadable")
	eventually.True(t, "the gauge and a retry", func() bool { _, n, _ := r.Counts(); return n == 1 && attempts.Load() >= 4 })
	reachable.Store(true)
	waitCondition(t, r, "Readable", "True", "DomainRead")
	if _, n, _ := r.Counts(); n != 0 {
		t.Errorf("%d VMs are still counted as unreadable", n)
	}
	if logs, events := f.log.count(`WARN msg="cannot read VM from libvirt`), f.events.count(reasonUnreadable); logs != 1 || events != 1 || f.writes() != 2 {
		t.Errorf("%d warnings, %d events and %d writes, want 1, 1 and 2", logs, events, f.writes())
	}
}

func TestOnlyLastingDifferencesCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Reporter{cfg: Config{Mode: Observe}, lastingAfter: 3 * time.Minute}
		r.queue = workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[string]())
		defer r.queue.ShutDown()
		vmi := &v1.VirtualMachineInstance{Status: v1.VirtualMachineInstanceStatus{Phase: v1.Running}}
		vm := &trackedVM{}
		for i, step := range []struct {
			conflicts int
			lasting   bool
		}{{1, false}, {1, false}, {0, false}, {1, false}, {1, false}, {1, true}, {0, false}} {
			r.trackProblems(t.Context(), "ns/vm", vmi, vm, &evaluation{conflicts: make([]string, step.conflicts)})
			if got := vm.problems.lasting(reasonDiffers); got != step.lasting {
				t.Errorf("poll %d: lasting is %t", i, got)
			}
			time.Sleep(kubeVirtPollInterval)
		}
	})
}

// pod-authoritative hides an address that virt-handler lists, which is not an error in the status.
func TestPolicyIsNoDifference(t *testing.T) {
	f := newFixture(t, 1)
	f.applyVMI(0, "bridge", correctStatus)
	cache := podcache.New(t.TempDir())
	if err := cache.Write("uid-vm0", "default", vmistatus.PodRead{PodIP: "fd00::9"}); err != nil {
		t.Fatal(err)
	}
	r, stop := f.start(t, Observe, func(r *Reporter) { r.cfg.Policy, r.cfg.Cache = vmistatus.PodAuthoritative, cache })
	defer stop()
	f.waitReadSince(t, r, time.Time{})
	vm := r.stateOf(0)
	if v := r.evaluate(r.get("ns/vm0"), Pod{}, &vm); v.interfaces[0].IP != "fd00::9" || len(v.conflicts) > 0 {
		t.Errorf("interfaces %+v, conflicts %q", v.interfaces, v.conflicts)
	}
}

func TestFrozenVMIIsPaused(t *testing.T) {
	f := newFixture(t, 1)
	r, stop := f.start(t, Report)
	defer stop()
	f.waitSettled(t, r)
	f.edit(`"phase"`, `"fsFreezeStatus":"frozen","phase"`)
	eventually.True(t, "a paused VM with its address", func() bool {
		s := cachedReport(r, 0).Status
		return s.State == "paused" && s.Addresses == "default=10.0.0.5"
	})
}

func TestRevertedPublishStops(t *testing.T) {
	f := newFixture(t, 1)
	// As with KubeVirt: the patch succeeds without effect, and there is no status subresource.
	f.api.Inject(kubetest.Fault{Verb: "patch", Times: 1, Body: f.vmiJSON()})
	f.api.Inject(kubetest.Fault{Verb: "patch", Status: http.StatusNotFound})
	r, stop := f.start(t, Publish)
	defer stop()
	eventually.True(t, "the warning", func() bool { return f.log.count("set vmi.mode to report") > 0 })
	for range 2 {
		now := time.Now()
		r.pokeAll()
		f.waitReadSince(t, r, now)
	}
	if logs, events := f.log.count("WARN"), f.events.count(reasonReverted); logs != 1 || events != 1 || f.writes() != 2 {
		t.Errorf("%d warnings, %d events and %d patches, want 1, 1 and 2", logs, events, f.writes())
	}
}
