// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kerneltest_test

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
)

const pf = pci.Addr("0000:03:00.0")

func hostWithPF(t *testing.T) *kerneltest.Host {
	t.Helper()
	m := kerneltest.NewHost()
	m.AddPF(pf, "ens1f0", 7)
	if err := m.SetNumVFs(pf, 4); err != nil {
		t.Fatal(err)
	}
	return m
}

// A round trip through a pod leaves the machine unchanged.
func TestThereAndBack(t *testing.T) {
	m := hostWithPF(t)
	before := m.Snapshot()
	pod := m.AddNamespace("/run/netns/a")
	l, err := m.LinkOf(kernel.Namespace{}, kerneltest.VFAddr(pf, 1))
	if err != nil {
		t.Fatal(err)
	}
	moved, err := m.Move(kernel.Namespace{}, l.Index, pod, "net1")
	if err != nil {
		t.Fatal(err)
	}
	if err := m.SetUp(pod, moved.Index, true); err != nil {
		t.Fatal(err)
	}
	m.DestroyNamespace(pod.Path)
	onHost, err := m.LinkOf(kernel.Namespace{}, l.PCI)
	if err != nil || onHost.Name != "net1" {
		t.Fatal(onHost, err)
	}
	if _, err := m.Restore(kernel.Namespace{}, onHost.Index, kernel.StateOf(l)); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(before, m.Snapshot()); diff != "" {
		t.Error(diff)
	}
}

func TestFaults(t *testing.T) {
	m := hostWithPF(t)
	wrong := errors.New("wrong")
	_, free := m.Link(kernel.Namespace{}, "ens1f0")
	m.Fail("Link ens1f0", wrong, 1)
	_, other := m.Link(kernel.Namespace{}, "lo")
	_, first := m.Link(kernel.Namespace{}, "ens1f0")
	_, second := m.Link(kernel.Namespace{}, "ens1f0")
	m.Fail("Link", wrong)
	_, third := m.Link(kernel.Namespace{}, "lo")
	m.Fail("Link", nil)
	_, fourth := m.Link(kernel.Namespace{}, "lo")
	want := []error{nil, nil, wrong, nil, wrong, nil}
	for i, err := range []error{free, other, first, second, third, fourth} {
		if !errors.Is(err, want[i]) {
			t.Errorf("call %d: %v", i, err)
		}
	}
	if n := m.Count("Link"); n != 6 {
		t.Error(n)
	}
}
