// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
)

// A rate-limited change is written later, without another poll.
func TestDelayedWrite(t *testing.T) {
	const turn = 500 * time.Millisecond
	f := newFixture(t, 1)
	r, stop := f.start(t, Publish)
	defer stop()
	f.waitReadSince(t, r, time.Time{})
	f.waitSettled(t, r)
	// The watch can deliver the first write before its response arrives.
	eventually.True(t, "the first write to be recorded", func() bool {
		vmi := r.get("ns/" + vmName(0))
		return r.stateOf(0).writes.version == vmi.ResourceVersion
	})

	now := time.Now()
	spent := source.Pace{Every: turn, Burst: 1}
	spent.Done(now)
	r.setWritePace(0, spent)
	read := r.stateOf(0).snapshot.At
	f.applyVMI(0, "bridge", `[{name: default, ipAddress: 10.7.7.7, ipAddresses: [10.7.7.7]}]`)
	eventually.True(t, "the status is written again", func() bool {
		vmi := r.get("ns/" + vmName(0))
		return r.stateOf(0).writes.at.After(now) && vmi.Status.Interfaces[0].IP == "10.0.0.5"
	})

	vm := r.stateOf(0)
	if vm.writes.at.Before(now.Add(turn)) || !vm.snapshot.At.Equal(read) {
		t.Errorf("written after %s with data %s newer; want a delayed write of the same data", vm.writes.at.Sub(now), vm.snapshot.At.Sub(read))
	}
}

// A forbidden patch backs off.
func TestRefusedPatch(t *testing.T) {
	f := newFixture(t, 1)
	f.api.Inject(kubetest.Fault{Verb: "patch", Status: http.StatusForbidden})
	r, stop := f.start(t, Publish)
	defer stop()
	tried := func() (n int, wait time.Duration) {
		vmi := r.get("ns/" + vmName(0))
		now := time.Now()
		vm := r.stateOf(0)
		if vm.uid == "" || vmi == nil {
			return 0, 0
		}
		return f.api.Count("patch", ""), vm.writes.wait(vmi, major, now)
	}
	eventually.True(t, "the backoff to start", func() bool {
		n, wait := tried()
		if n > 2 {
			t.Fatalf("%d attempts, next retry in %s", n, wait)
		}
		return wait > 0
	})
}

// The patch tests the UID and the old value.
func TestPatch(t *testing.T) {
	f := newFixture(t, 1)
	other := []vmistatus.Interface{{Name: "default", IP: "10.9.9.9", IPs: []string{"10.9.9.9"}}}
	// Another writer gets in between the read and the patch.
	f.api.Inject(kubetest.Fault{Verb: "patch", Times: 1, Before: func() {
		o := f.api.Object("virtualmachineinstances", "ns", vmName(0))
		o["status"].(map[string]any)["interfaces"] = other
		text, err := json.Marshal(o)
		if err != nil {
			t.Error(err)
		}
		f.api.Apply(string(text))
	}})

	r, stop := f.start(t, Publish)
	defer stop()
	f.waitSettled(t, r)

	var vmi v1.VirtualMachineInstance
	text, err := json.Marshal(f.api.Object("virtualmachineinstances", "ns", vmName(0)))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &vmi); err != nil {
		t.Fatal(err)
	}
	want := []vmistatus.Interface{{
		Name:          "default",
		IP:            "10.0.0.5",
		IPs:           []string{"10.0.0.5"},
		MAC:           "02:00:00:00:00:01",
		InterfaceName: "eth0",
		InfoSource:    "domain, guest-agent",
		QueueCount:    1,
		LinkState:     "up",
	}}
	if d := cmp.Diff(want, vmi.Status.Interfaces); d != "" {
		t.Error("status (-want +got):\n", d)
	}

	var olds []any
	for _, q := range f.api.Requests() {
		if q.Verb != "patch" || q.Subresource != "" {
			continue
		}
		var ops []rest.Op
		if err := json.Unmarshal([]byte(q.Body), &ops); err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(rest.Op{Op: "test", Path: "/metadata/uid", Value: "uid-" + vmName(0)}, ops[0]); d != "" {
			t.Error("the object is not tested (-want +got):\n", d)
		}
		olds = append(olds, ops[1].Value)
	}
	// A stale cache can repeat a patch, which its test operation then rejects.
	olds = slices.CompactFunc(olds, func(a, b any) bool { return cmp.Equal(a, b) })
	old := []any{nil, []any{map[string]any{"name": "default", "ipAddress": "10.9.9.9", "ipAddresses": []any{"10.9.9.9"}}}}
	if d := cmp.Diff(old, olds[:min(len(olds), len(old))]); d != "" { // a third patch may add the guest's data
		t.Error("values that were tested (-want +got):\n", d)
	}
}
