// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

// rule is a kernel behaviour that the fake must share. on selects the real environments to check it
// in.
type rule struct {
	name string
	on   place
	// injected explains why the rule can run only on the fake.
	injected string
	wire     bool // needs real frames, so it skips the fake
	vfs      int  // how many VFs the first PF has at the start; the second has as many if twoPFs
	twoPFs   bool
	run      func(on trial)
}

// trial is one run of a rule.
type trial struct {
	t     *testing.T
	bench bench
}

type place int

const (
	_       place = iota
	links         // any link: runs on the local kernel and on VFs
	virtual       // needs virtual links: runs on the local kernel
	vfs           // needs the lab VM's VFs
)

// hostKernel is the interface shared by kernel.Host and its fake.
type hostKernel interface {
	Functions() ([]pci.Function, error)
	Function(addr pci.Addr) (pci.Function, error)
	SetNumVFs(pf pci.Addr, n int) error
	Links(ns kernel.Namespace) ([]kernel.Link, error)
	Link(ns kernel.Namespace, name string) (kernel.Link, error)
	LinkByIndex(ns kernel.Namespace, index int) (kernel.Link, error)
	LinkOf(ns kernel.Namespace, addr pci.Addr) (kernel.Link, error)
	Move(from kernel.Namespace, index int, to kernel.Namespace, name string) (kernel.Link, error)
	SetUp(ns kernel.Namespace, index int, up bool) error
	Rename(ns kernel.Namespace, index int, name string) error
	Restore(ns kernel.Namespace, index int, want kernel.LinkState) (kernel.Link, error)
	AddDummy(ns kernel.Namespace, name string) (kernel.Link, error)
	Remove(ns kernel.Namespace, index int) error
	VF(pf pci.Addr, vf int) (kernel.VF, error)
	VFs(pf pci.Addr) (map[int]kernel.VF, error)
	SetVF(pf pci.Addr, vf int, change kernel.VFChange) error
	NamespaceID(path string) (uint64, error)
	Watch(ctx context.Context, changed func()) error
}

var (
	_ hostKernel = (*kernel.Host)(nil)
	_ hostKernel = (*kerneltest.Host)(nil)
)

// bench is a machine plus ways to change it externally.
type bench interface {
	hostKernel
	// subject returns the host link under test, which is down.
	subject(t *testing.T) kernel.Link
	// other creates an unrelated link. Index 0 picks any.
	other(t *testing.T, ns kernel.Namespace, name string, index int) kernel.Link
	namespace(t *testing.T) kernel.Namespace
	destroy(t *testing.T, ns kernel.Namespace)
	addAddr(t *testing.T, ns kernel.Namespace, link string, addr string)
	addAltName(t *testing.T, ns kernel.Namespace, link, alt string)
	moveUnchecked(from kernel.Namespace, index int, to kernel.Namespace, name string) (kernel.Link, error)
	pf(i int) pci.Addr
	bind(t *testing.T, addr pci.Addr, driver string)
	unbind(t *testing.T, addr pci.Addr)
	// open opens a function's VFIO device, as a VM does.
	open(t *testing.T, f pci.Function) (closeDevice func())
	// late creates VFs whose links appear when the result is called.
	late(t *testing.T, pf pci.Addr, n int) (appear func())
}

func rules() []rule {
	return slices.Concat(moveRules(), restoreRules(), namespaceRules(), numberRules(), vfRules(), driverRules(), packetRules())
}

func TestRules(t *testing.T) {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "rule\tfake\tkernel\tVFs")

	for _, r := range rules() {
		ran := map[string]string{"fake": "-", "kernel": "-", "vfs": "-"}
		on := func(where string, open func(*testing.T, rule) bench) {
			start := time.Now()
			ok := t.Run(r.name+"/"+where, func(t *testing.T) { r.run(trial{t, open(t, r)}) })
			ran[where] = map[bool]string{true: "ok", false: "FAILED"}[ok] + fmt.Sprintf(" %.2fs", time.Since(start).Seconds())
		}
		if !r.wire {
			on("fake", newFake)
		}
		inMachine := kerneltest.InMachine()
		switch {
		case r.injected != "":
			ran["vfs"] = "injected: " + r.injected
		case r.on == virtual || r.on == links && !inMachine:
			on("kernel", newKernel)
		case inMachine:
			on("vfs", newVFs)
		}
		if inMachine && r.injected == "" && ran["kernel"]+ran["vfs"] == "--" {
			t.Errorf("rule %q did not run on a kernel", r.name)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", r.name, ran["fake"], ran["kernel"], ran["vfs"])
	}

	if err := w.Flush(); err != nil {
		t.Error(err)
	}
	t.Logf("which rules ran where (Linux %s)\n%s", os.Getenv("WEFT_VM_KERNEL"), table.String())
}

var host kernel.Namespace

// linkOf waits for a function's link.
func linkOf(t *testing.T, b bench, ns kernel.Namespace, addr pci.Addr) kernel.Link {
	t.Helper()
	var l kernel.Link
	eventually.True(t, "the link of "+string(addr), func() (ok bool) {
		var err error
		l, err = b.LinkOf(ns, addr)
		return err == nil
	})
	return l
}

// gone waits until a function has no link in a namespace.
func gone(t *testing.T, b bench, ns kernel.Namespace, addr pci.Addr) {
	t.Helper()
	eventually.True(t, "removal of the link of "+string(addr), func() bool {
		_, err := b.LinkOf(ns, addr)
		return err != nil
	})
}

// vfAddrs are the addresses of a PF's VFs by number.
func vfAddrs(t *testing.T, b bench, pf pci.Addr) []pci.Addr {
	t.Helper()
	all, err := b.Functions()
	must(t, err)
	found := map[int]pci.Addr{}
	for _, f := range all {
		if f.PF == pf {
			found[f.VFID] = f.Addr
		}
	}
	addrs := make([]pci.Addr, len(found))
	for id, addr := range found {
		addrs[id] = addr
	}
	return addrs
}

// find finds a link again.
func find(t *testing.T, b bench, ns kernel.Namespace, index int) kernel.Link {
	t.Helper()
	l, err := b.LinkByIndex(ns, index)
	must(t, err)
	return l
}

// alike compares links, ignoring carrier, kernel-assigned addresses and the permanent MAC,
// which igbvf overwrites by itself.
func alike(t *testing.T, what string, got, want kernel.Link) {
	t.Helper()
	isOwn := func(p netip.Prefix) bool { return p.Addr().IsLinkLocalUnicast() }
	got.Addrs, want.Addrs = slices.DeleteFunc(got.Addrs, isOwn), slices.DeleteFunc(want.Addrs, isOwn)
	options := cmp.Options{
		cmpopts.IgnoreFields(kernel.Link{}, "Running", "PermMAC", "MinMTU", "MaxMTU"), cmpopts.EquateEmpty(), cmpopts.EquateComparable(netip.Prefix{}),
	}
	if diff := cmp.Diff(want, got, options); diff != "" {
		t.Errorf("%s changed (-want +got):\n%s", what, diff)
	}
}

func mac(s string) net.HardwareAddr {
	addr, err := net.ParseMAC(s)
	if err != nil {
		panic(err)
	}
	return addr
}

// must1 gives the value of a call that must succeed.
func must1[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		must(t, err)
		return value
	}
}

// devName is the kernel's fallback name for a returning link.
func devName(index int) string { return fmt.Sprintf("dev%d", index) }
