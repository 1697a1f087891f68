// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestUnprepareRestoresVLAN(t *testing.T) {
	r := newRig(t)
	r.hw.vlan[vfName(0)] = 77
	claim := basicClaim()
	r.api.add(claim)
	r.mustPrepare(t, claim)
	if err := r.unprepare(t, claim); err != nil {
		t.Fatal(err)
	}
	if got := r.hw.vlan[vfName(0)]; got != 77 {
		t.Errorf("VLAN is %d", got)
	}
}

func TestUnprepareThatFails(t *testing.T) {
	r := newRig(t)
	claim := newClaim("c1", "p1", map[string]string{"net0": `{"vlan":5}`, "net1": `{"vlan":6}`}, 0, 1)
	r.api.add(claim)
	r.mustPrepare(t, claim)
	r.hw.fault["free "+vfName(0)] = errors.New("PF is gone")
	if err := r.unprepare(t, claim); err == nil || !strings.Contains(err.Error(), "device "+vfName(0)) {
		t.Fatal(err)
	}
	rows := r.rows.Allocations()
	if len(rows) != 1 || rows[0].DeviceName != vfName(0) {
		t.Fatalf("rows: %v", rows)
	}
	// The device that was freed may be another claim's now, and is not freed twice.
	second := newClaim("c2", "p2", map[string]string{"net0": `{"vlan":9}`}, 1)
	r.api.add(second)
	r.mustPrepare(t, second)
	r.start(t) // nor after a restart
	delete(r.hw.fault, "free "+vfName(0))
	if err := r.unprepare(t, claim); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(map[string]int32{vfName(1): 9}, r.hw.vlans()); diff != "" {
		t.Error(diff)
	}
	if err := r.unprepare(t, second); err != nil {
		t.Fatal(err)
	}
	r.clean(t)
}

func TestUnprepareWaitsForTheLinks(t *testing.T) {
	r := newRig(t)
	claim := basicClaim()
	r.api.add(claim)
	r.mustPrepare(t, claim)
	r.hw.pod[vfName(0)] = string(claim.UID)
	r.hw.fault["return "+string(claim.UID)] = errors.New("namespace is busy")
	if err := r.unprepare(t, claim); err == nil || !strings.Contains(err.Error(), "namespace is busy") {
		t.Fatal(err)
	}
	if r.hw.count("free") != 0 || len(r.rows.Allocations()) != 1 {
		t.Error("a device was freed while in a pod")
	}
	clear(r.hw.fault)
	if err := r.unprepare(t, claim); err != nil || len(r.hw.pod) > 0 {
		t.Fatal(err, r.hw.pod)
	}
	r.clean(t)
}
