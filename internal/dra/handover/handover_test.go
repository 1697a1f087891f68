// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/provider/dummy"
	"github.com/weftnet/weft/internal/dra/provider/sriov"
	"github.com/weftnet/weft/internal/dra/state"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

const pf pci.Addr = "0000:03:00.0"

// rig is a fake node with four VFs and dummy links.
type rig struct {
	t        *testing.T
	kernel   *kerneltest.Host
	ready    readyFunc // optional; see with
	store    *state.Store
	managers map[device.ManagerType]device.Manager
	dir      string
	h        *handover.Handover
	before   map[string]string
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, kernel: kerneltest.NewHost(), dir: t.TempDir()}
	r.kernel.AddPF(pf, "ens1f0", 8)
	if err := r.kernel.SetNumVFs(pf, 4); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	r.managers = map[device.ManagerType]device.Manager{
		device.SRIOV: sriov.New(sriov.Config{Kernel: r.kernel, Log: log}),
		device.Dummy: dummy.New(dummy.Config{Kernel: r.kernel, Log: log}),
	}
	var err error
	if r.store, err = state.New(log, device.SRIOV, device.Dummy); err != nil {
		t.Fatal(err)
	}
	r.open()
	return r
}

// open simulates an agent restart.
func (r *rig) open() {
	r.t.Helper()
	h, err := handover.New(handover.Config{
		StateDir: r.dir,
		Managers: r.managers,
		Store:    r.store,
		Kernel:   r.kernel,
		Log:      slog.New(slog.DiscardHandler),
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.h = h
	r.t.Cleanup(func() { h.Close() })
}

// vf prepares a VF for a claim of a pod.
func (r *rig) vf(id int, claim, pod, podIfName string) {
	r.t.Helper()
	addr := kerneltest.VFAddr(pf, id)
	link, err := r.kernel.LinkOf(kernel.Namespace{}, addr)
	if err != nil {
		r.t.Fatal(err)
	}
	text := fmt.Sprintf(`{"Addr":%q,"Driver":"igbvf","Vendor":"0x8086","DeviceID":"0x10ca","PFName":"ens1f0","VFID":%d,"KernelIfaceName":%q}`, addr, id, link.Name)
	r.prepare(device.SRIOV, text, claim, pod, v2alpha1.DeviceConfig{PodIfName: podIfName})
}

func (r *rig) dummy(claim, pod, podIfName string) {
	r.t.Helper()
	r.prepare(device.Dummy, `{"Name":"dummy0"}`, claim, pod, v2alpha1.DeviceConfig{PodIfName: podIfName})
}

func (r *rig) prepare(kind device.ManagerType, text, claim, pod string, config v2alpha1.DeviceConfig) {
	r.t.Helper()
	m := r.managers[kind]
	dev, err := m.RestoreDevice([]byte(text))
	if err != nil {
		r.t.Fatal(err)
	}
	saved, err := m.Inspect(dev, config)
	if err != nil {
		r.t.Fatal(err)
	}
	if dev, err = m.Setup(r.t.Context(), dev, config, saved); err != nil {
		r.t.Fatal(err)
	}
	r.store.Put(device.Allocation{
		DeviceName:     dev.Name(),
		Manager:        kind,
		PreparedDevice: dev,
		Pool:           "pool",
		PodUID:         types.UID(pod),
		ClaimUID:       types.UID(claim),
		Config:         config,
		Saved:          saved,
	})
}

// remember takes the snapshot for unchanged.
func (r *rig) remember() { r.before = r.kernel.Snapshot() }

// unchanged compares the machine with the snapshot, ignoring namespaces.
func (r *rig) unchanged() {
	r.t.Helper()
	host := cmpopts.IgnoreMapEntries(func(k, _ string) bool { return strings.Contains(k, "/run/netns/") || strings.HasPrefix(k, "namespace") })
	if diff := cmp.Diff(r.before, r.kernel.Snapshot(), host); diff != "" {
		r.t.Errorf("the machine changed (-before +now):\n%s", diff)
	}
}

func (r *rig) sandbox(id string) (handover.Sandbox, kernel.Namespace) {
	r.t.Helper()
	ns := r.kernel.AddNamespace("/run/netns/" + id)
	return handover.Sandbox{PodUID: "p1", ID: id, Namespace: ns.Path}, ns
}

// names lists the interfaces that are up, except lo.
func (r *rig) names(ns kernel.Namespace) (all []string) {
	r.t.Helper()
	links, err := r.kernel.Links(ns)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, l := range links {
		if l.Name != "lo" && l.Up {
			all = append(all, l.Name)
		}
	}
	return all
}

// records lists the hand-over records.
func (r *rig) records() (all []string) {
	r.t.Helper()
	entries, err := os.ReadDir(filepath.Join(r.dir, "handovers"))
	if err != nil {
		r.t.Fatal(err)
	}
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

func (r *rig) is(what string, got, want []string) {
	r.t.Helper()
	if diff := cmp.Diff(want, got, cmpopts.EquateEmpty(), cmpopts.SortSlices(strings.Compare)); diff != "" {
		r.t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Attach and Detach are idempotent, and Detach restores the host.
func TestAttachDetach(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	r.vf(1, "c2", "p1", "")
	r.remember()
	s, ns := r.sandbox("s1")
	names, err := r.h.Prepared("p1")
	must(t, err)
	r.is("reserved names", names, []string{"sriov0", "ens1f0v1"})
	given, err := r.h.Attach(t.Context(), s)
	must(t, err)
	r.is("interfaces", r.names(ns), []string{"sriov0", "ens1f0v1"})
	require.Len(t, given, 2)
	assert.Contains(t, []string{given[0].IfName, given[1].IfName}, "sriov0")
	assert.NotEmpty(t, given[0].PCI)
	moves := r.kernel.Count("Move")
	again, err := r.h.Attach(t.Context(), s)
	must(t, err)
	assert.Empty(t, cmp.Diff(given, again), "a repeated Attach gave other links")
	assert.Equal(t, moves, r.kernel.Count("Move"), "a repeated Attach moved links")
	for range 2 {
		must(t, r.h.Detach(t.Context(), "s1"))
		r.unchanged()
		r.is("records", r.records(), nil)
	}
}

// A pod without claims costs nothing.
func TestNothingPrepared(t *testing.T) {
	r := newRig(t)
	s, _ := r.sandbox("s1")
	given, err := r.h.Attach(t.Context(), s)
	must(t, err)
	if len(given) != 0 || len(r.records()) != 0 {
		t.Errorf("given are %v, records %v", given, r.records())
	}
}

// Invalid requests fail before any link moves.
func TestRefused(t *testing.T) {
	for _, c := range []struct {
		name string
		edit func(*rig, *handover.Sandbox, kernel.Namespace)
		want string
	}{
		{"a link has the name", func(r *rig, _ *handover.Sandbox, ns kernel.Namespace) {
			r.kernel.AddLink(ns, kernel.Link{Name: "sriov0"})
		}, `podIfName "sriov0" is taken by an existing interface in the pod`},
		{"taken as an alternative name", func(r *rig, _ *handover.Sandbox, ns kernel.Namespace) {
			r.kernel.AddLink(ns, kernel.Link{Name: "eth0", AltNames: []string{"sriov0"}})
		}, `podIfName "sriov0" is taken by an alternative name of interface eth0`},
		{"taken by another network", func(_ *rig, s *handover.Sandbox, _ kernel.Namespace) {
			s.Reserved = []string{"net1", "sriov0"}
		}, `podIfName "sriov0" is taken by another network of the pod`},
		{"two devices", func(r *rig, _ *handover.Sandbox, _ kernel.Namespace) {
			r.vf(2, "c3", "p1", "sriov0")
		}, `podIfName "sriov0" is taken by device 0000-03-10-0`},
		{"no namespace", func(_ *rig, s *handover.Sandbox, _ kernel.Namespace) { s.Namespace = "" }, "hostNetwork"},
		{"deleted namespace", func(_ *rig, s *handover.Sandbox, _ kernel.Namespace) { s.Namespace = "/run/netns/none" }, "/run/netns/none"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			r.vf(0, "c1", "p1", "sriov0")
			r.vf(1, "c2", "p1", "other0")
			s, ns := r.sandbox("s1")
			c.edit(r, &s, ns)
			r.remember()

			_, err := r.h.Attach(t.Context(), s)

			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("error is %v, not %q", err, c.want)
			}
			r.unchanged()
			if r.kernel.Count("Move") != 0 {
				t.Error("something moved")
			}
		})
	}
}

// A failure of one link rolls back all of them.
func TestUndone(t *testing.T) {
	for _, c := range []struct {
		method string
		n      int // the call that fails
	}{{"Move", 1}, {"Move", 2}, {"SetUp", 1}, {"SetUp", 2}} {
		t.Run(fmt.Sprint(c.method, c.n), func(t *testing.T) {
			r := newRig(t)
			r.vf(0, "c1", "p1", "sriov0")
			r.vf(1, "c2", "p1", "sriov1")
			r.remember()
			s, _ := r.sandbox("s1")
			broken := errors.New("broken")
			fail := &failing{Host: r.kernel, method: c.method, left: c.n, err: broken}
			h, err := handover.New(handover.Config{StateDir: r.dir, Managers: r.managers, Store: r.store, Kernel: fail, Log: slog.New(slog.DiscardHandler)})
			must(t, err)
			defer h.Close()
			if _, err := h.Attach(t.Context(), s); !errors.Is(err, broken) {
				t.Fatalf("error is %v", err)
			}
			r.unchanged()
			r.is("records", r.records(), nil)
			_, err = h.Attach(t.Context(), s)
			must(t, err)
		})
	}
}

// failing fails one call of a method.
type failing struct {
	*kerneltest.Host
	method string
	left   int
	err    error
}

func (f *failing) fails(method string) error {
	if method == f.method {
		f.left--
		if f.left == 0 {
			return f.err
		}
	}
	return nil
}

func (f *failing) Move(from kernel.Namespace, index int, to kernel.Namespace, name string) (kernel.Link, error) {
	if err := f.fails("Move"); err != nil {
		return kernel.Link{}, err
	}
	return f.Host.Move(from, index, to, name)
}

func (f *failing) SetUp(ns kernel.Namespace, index int, up bool) error {
	if err := f.fails("SetUp"); err != nil {
		return err
	}
	return f.Host.SetUp(ns, index, up)
}

// A VF that the kernel returned from a destroyed namespace is restored, whatever its name.
func TestNamespaceGone(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	r.vf(1, "c2", "p1", "ens1f0") // taken on the host: it comes back as devN
	r.dummy("c3", "p1", "d0")
	s, ns := r.sandbox("s1")
	_, err := r.h.Attach(t.Context(), s)
	must(t, err)
	r.is("interfaces", r.names(ns), []string{"sriov0", "ens1f0", "d0"})
	r.kernel.DestroyNamespace(ns.Path)
	r.open() // also after a restart
	must(t, r.h.Detach(t.Context(), "s1"))
	for i, name := range []string{"ens1f0v0", "ens1f0v1"} {
		link, err := r.kernel.LinkOf(kernel.Namespace{}, kerneltest.VFAddr(pf, i))
		if err != nil || link.Name != name || link.Up {
			t.Errorf("VF %d is %+v, %v", i, link, err)
		}
	}
	r.is("records", r.records(), nil)

	// A new sandbox gets all devices again, including the dummy link.
	s2, ns2 := r.sandbox("s2")
	_, err = r.h.Attach(t.Context(), s2)
	must(t, err)
	r.is("interfaces", r.names(ns2), []string{"sriov0", "ens1f0", "d0"})
}

// A late Detach of one sandbox does not affect the pod's next sandbox.
func TestLateDetach(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	a, nsA := r.sandbox("a")
	b, nsB := r.sandbox("b")
	_, err := r.h.Attach(t.Context(), a)
	must(t, err)
	_, err = r.h.Attach(t.Context(), b)
	must(t, err)
	r.is("interfaces of A", r.names(nsA), nil)
	r.is("interfaces of B", r.names(nsB), []string{"sriov0"})
	must(t, r.h.Detach(t.Context(), "a"))
	r.is("interfaces of B", r.names(nsB), []string{"sriov0"})
}

// Return works without a Detach and leaves other claims' links alone.
func TestReturn(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	r.vf(1, "c2", "p1", "sriov1")
	s, ns := r.sandbox("s1")
	_, err := r.h.Attach(t.Context(), s)
	must(t, err)
	must(t, r.h.Return(t.Context(), "c1", "p1"))
	r.is("interfaces", r.names(ns), []string{"sriov1"})
	must(t, r.h.Return(t.Context(), "c1", "p1"))
	must(t, r.h.Return(t.Context(), "c2", "p1"))
	r.is("interfaces", r.names(ns), nil)
	r.is("records", r.records(), nil)
}

// Return waits for a running Attach, and a waiting Attach rereads its rows.
func TestReturnMeetsAttach(t *testing.T) {
	for _, when := range []string{"before its turn", "before its record"} {
		t.Run(when, func(t *testing.T) {
			r := newRig(t)
			r.vf(0, "c1", "p1", "sriov0")
			r.remember()
			s, _ := r.sandbox("s1")

			synctest.Test(t, func(t *testing.T) {
				var freed error
				var freeing sync.WaitGroup
				free := sync.OnceFunc(func() {
					freed = errors.New("it is being unprepared")
					freeing.Go(func() { must(t, r.h.Return(t.Context(), "c1", "p1")) })
					synctest.Wait() // finished or blocked
				})
				r.with(func(cfg *handover.Config) {
					r.ready = func(types.UID) error {
						now := freed
						if when == "before its turn" {
							free()
						}
						return now
					}
					if when == "before its record" {
						cfg.Kernel = looking{r.kernel, free}
					}
				})
				_, err := r.h.Attach(t.Context(), s)
				if freeing.Wait(); when == "before its turn" && err == nil {
					t.Error("Attach succeeded for a released claim")
				}
			})

			r.unchanged()
			r.is("records", r.records(), nil)
		})
	}
}

// looking calls a hook on each Links call.
type looking struct {
	*kerneltest.Host
	looked func()
}

func (l looking) Links(ns kernel.Namespace) ([]kernel.Link, error) {
	l.looked()
	return l.Host.Links(ns)
}

// A link that cannot be returned does not block the others and is retried.
func TestFirstErrorStopsNothing(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	r.vf(1, "c2", "p1", "sriov1")
	r.remember()
	s, ns := r.sandbox("s1")
	_, err := r.h.Attach(t.Context(), s)
	must(t, err)
	broken := errors.New("broken")
	fail := &failing{Host: r.kernel, method: "Move", left: 1, err: broken}
	h, err := handover.New(handover.Config{StateDir: r.dir, Managers: r.managers, Store: r.store, Kernel: fail, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	defer h.Close()
	if err := h.Detach(t.Context(), "s1"); !errors.Is(err, broken) {
		t.Fatalf("error is %v", err)
	}
	if left := r.names(ns); len(left) != 1 {
		t.Errorf("%v are left", left)
	}
	must(t, h.Detach(t.Context(), "s1"))
	r.unchanged()
}

// A VF destroyed while in a pod counts as returned.
func TestDeviceGone(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	s, _ := r.sandbox("s1")
	_, err := r.h.Attach(t.Context(), s)
	must(t, err)
	must(t, r.kernel.SetNumVFs(pf, 0))
	must(t, r.h.Detach(t.Context(), "s1"))
	r.is("records", r.records(), nil)
}

// If its host name is taken, the link returns under another one.
func TestHostNameTaken(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	s, _ := r.sandbox("s1")
	_, err := r.h.Attach(t.Context(), s)
	must(t, err)
	r.kernel.AddLink(kernel.Namespace{}, kernel.Link{Name: "ens1f0v0"})
	must(t, r.h.Detach(t.Context(), "s1"))
	if _, err := r.kernel.LinkOf(kernel.Namespace{}, kerneltest.VFAddr(pf, 0)); err != nil {
		t.Error(err)
	}
	r.is("records", r.records(), nil)
}

// After a crash at any step, Recover undoes an unfinished hand-over and keeps a finished one.
func TestCrash(t *testing.T) {
	for cut := range 7 { // lines of the record that were written
		t.Run(fmt.Sprint("after line ", cut), func(t *testing.T) {
			r := newRig(t)
			r.vf(0, "c1", "p1", "sriov0")
			r.vf(1, "c2", "p1", "sriov1")
			r.remember()
			s, ns := r.sandbox("s1")
			_, err := r.h.Attach(t.Context(), s)
			must(t, err)

			// The record has the intent, two lines per link and a final line. Cut it short.
			path := filepath.Join(r.dir, "handovers", "s1.jsonl")
			text, err := os.ReadFile(path)
			must(t, err)
			lines := strings.SplitAfter(string(text), "\n")
			if len(lines) != 7 {
				t.Fatalf("the record has %d lines:\n%s", len(lines)-1, text)
			}
			// Assume that the step announced by the last line was carried out.
			must(t, os.WriteFile(path, []byte(strings.Join(lines[:cut], "")), 0o600))
			if cut < 4 { // the second link was not attempted
				link, err := r.kernel.Link(ns, "sriov1")
				must(t, err)
				_, err = r.kernel.Move(ns, link.Index, kernel.Namespace{}, "ens1f0v1")
				must(t, err)
			}
			if cut < 2 {
				link, err := r.kernel.Link(ns, "sriov0")
				must(t, err)
				_, err = r.kernel.Move(ns, link.Index, kernel.Namespace{}, "ens1f0v0")
				must(t, err)
			}

			r.open()
			must(t, r.h.Recover(t.Context()))
			if cut == 6 {
				r.is("interfaces", r.names(ns), []string{"sriov0", "sriov1"})
			} else {
				r.is("interfaces", r.names(ns), nil)
			}

			_, err = r.h.Attach(t.Context(), s)
			must(t, err)
			r.is("interfaces", r.names(ns), []string{"sriov0", "sriov1"})
			must(t, r.h.Detach(t.Context(), "s1"))
			r.unchanged()
		})
	}
}

// Endless retries must not grow the record.
func TestRecordDoesNotGrow(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	r.vf(1, "c1", "p1", "sriov1")
	r.remember()
	s, _ := r.sandbox("s1")
	_, err := r.h.Attach(t.Context(), s)
	must(t, err)
	r.kernel.Fail("Move", errors.New("injected fault"))
	var sizes []int64
	for range 5 {
		if r.h.Detach(t.Context(), "s1") == nil {
			t.Fatal("Detach succeeded despite the fault")
		}
		info, err := os.Stat(filepath.Join(r.dir, "handovers", "s1.jsonl"))
		must(t, err)
		sizes = append(sizes, info.Size())
	}
	if sizes[0] != sizes[4] {
		t.Errorf("sizes are %d", sizes)
	}
	r.kernel.Fail("Move", nil)
	must(t, r.h.Detach(t.Context(), "s1"))
	r.unchanged()
}

// An expired context fails Attach and leaves the host unchanged.
func TestDeadline(t *testing.T) {
	r := newRig(t)
	r.vf(0, "c1", "p1", "sriov0")
	r.vf(1, "c2", "p1", "sriov1")
	r.remember()
	s, _ := r.sandbox("s1")
	ctx, cancel := context.WithTimeoutCause(t.Context(), 0, errors.New("too late"))
	defer cancel()
	if _, err := r.h.Attach(ctx, s); err == nil || !strings.Contains(err.Error(), "too late") {
		t.Fatalf("got %v, want the context's cause", err)
	}
	r.unchanged()
}
