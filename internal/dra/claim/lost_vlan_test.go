// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"syscall"
	"testing"

	resourceapi "k8s.io/api/resource/v1"

	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

// Reloading a PF's driver resets its VLANs. Attach, Recover and Prepare each reapply them.
func TestVLANLostWithVFs(t *testing.T) {
	for name, then := range map[string]func(*testing.T, *testNode, *resourceapi.ResourceClaim){
		"at once":       func(*testing.T, *testNode, *resourceapi.ResourceClaim) {},
		"restart":       func(t *testing.T, tn *testNode, _ *resourceapi.ResourceClaim) { t.Helper(); tn.start(t) },
		"prepare again": func(t *testing.T, tn *testNode, c *resourceapi.ResourceClaim) { t.Helper(); tn.mustPrepare(t, c) },
	} {
		t.Run(name, func(t *testing.T) {
			tn := newTestNode(t, newHost(t))
			claim := vfClaim()
			tn.api.add(claim)
			tn.mustPrepare(t, claim)

			for _, n := range []int{0, vfs} {
				if err := tn.kernel.SetNumVFs(pf, n); err != nil {
					t.Fatal(err)
				}
			}
			then(t, tn, claim)
			if vf, err := tn.kernel.VF(pf, 0); err != nil || (vf.VLAN == 1001) != (name != "at once") {
				t.Errorf("before the hand-over: %+v, %v", vf, err)
			}

			ns := tn.kernel.AddNamespace("/run/netns/s1")
			if _, err := tn.handover.Attach(t.Context(), handover.Sandbox{PodUID: "uid-p1", ID: "s1", Namespace: ns.Path}); err != nil {
				t.Fatal(err)
			}
			if vf, err := tn.kernel.VF(pf, 0); err != nil || vf.VLAN != 1001 {
				t.Errorf("in the pod: %+v, %v", vf, err)
			}
			if n := tn.kernel.Count("SetVF"); n != 2 {
				t.Errorf("%d writes", n)
			}
		})
	}
}

// A VF whose VLAN cannot be reapplied is not handed over.
func TestVLANLostForGood(t *testing.T) {
	tn := newTestNode(t, newHost(t))
	claim := vfClaim()
	tn.api.add(claim)
	tn.mustPrepare(t, claim)
	if err := tn.kernel.SetVF(pf, 0, kernel.VFChange{VLAN: new(0)}); err != nil {
		t.Fatal(err)
	}
	tn.kernel.Fail("SetVF", syscall.EOPNOTSUPP)
	ns := tn.kernel.AddNamespace("/run/netns/s1")
	s := handover.Sandbox{PodUID: "uid-p1", ID: "s1", Namespace: ns.Path}
	if given, err := tn.handover.Attach(t.Context(), s); err == nil {
		t.Errorf("given %+v", given)
	}
	if _, err := tn.kernel.LinkOf(kernel.Namespace{}, kerneltest.VFAddr(pf, 0)); err != nil {
		t.Error(err)
	}
}

// A VFIO device's VLAN is reapplied before a container starts, but not during Unprepare.
func TestVLANLostWithVFIO(t *testing.T) {
	m := newHost(t)
	addr := kerneltest.VFAddr(pf, 0)
	m.ChangeFunction(addr, func(f *pci.Function) { f.IOMMUGroup = "7" })
	if err := errors.Join(m.Unbind(addr), m.Bind(addr, "vfio-pci")); err != nil {
		t.Fatal(err)
	}

	tn := newTestNode(t, m)
	claim := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":1001}`}, 0)
	claim.Status.Allocation.Devices.Results[0].Device = deviceName(0)
	tn.api.add(claim)
	tn.mustPrepare(t, claim)

	vlan := func(want int) {
		t.Helper()
		if vf, err := m.VF(pf, 0); err != nil || vf.VLAN != want {
			t.Errorf("VF() = %+v, %v; want VLAN %d", vf, err, want)
		}
	}
	lose := func() {
		t.Helper()
		if err := m.SetVF(pf, 0, kernel.VFChange{VLAN: new(0)}); err != nil {
			t.Fatal(err)
		}
	}

	lose()
	if paths, err := tn.handover.Nodes(t.Context(), "uid-p1"); err != nil || len(paths) != 2 {
		t.Errorf("got the device nodes %q, %v; want two", paths, err)
	}
	vlan(1001)

	lose()
	m.Fail("SetVF", syscall.EOPNOTSUPP)
	if paths, err := tn.handover.Nodes(t.Context(), "uid-p1"); !errors.Is(err, syscall.EOPNOTSUPP) {
		t.Errorf("given %q, %v", paths, err)
	}
	m.Fail("SetVF", nil)

	tn.freeing = func() {
		if paths, err := tn.handover.Nodes(t.Context(), "uid-p1"); err == nil {
			t.Errorf("device nodes returned during release: %q", paths)
		}
		vlan(0)
	}
	if err := tn.unprepare(t, claim); err != nil {
		t.Fatal(err)
	}
	vlan(0)
}
