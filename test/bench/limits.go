// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"time"
)

// packageLimit is a limit on a result of a package's own benchmark.
type packageLimit struct {
	what, pkg, name string
	unit            string        // a custom metric; "" selects the time
	most            float64       // limit for the custom metric
	within          time.Duration // limit for the time
}

const movesUnit, prepareWritesUnit, publishWritesUnit = "x/moves", "writes/claim", "writes/op"

func packageLimits() []packageLimit {
	const (
		handover = "Hand-over of 8 links"
		hanging  = "Hand-over while 50 Prepare calls hang"
		maxMoves = 1.25
	)
	return []packageLimit{
		{what: "500 idle VMs: percent of one core", pkg: "internal/vm/report", name: "Steady500", unit: "%core", most: 1},
		{what: "500 idle VMs: bytes per VM", pkg: "internal/vm/report", name: "Steady500", unit: "B/machine", most: 20 << 10},
		{what: "500 idle VMs: API writes", pkg: "internal/vm/report", name: "Steady500", unit: "writes"},
		{what: "Scan of 1,024 VFs in a sysfs tree", pkg: "internal/dra/sriov", name: "Scan1024", within: 50 * time.Millisecond},
		{what: "Publishing 1,024 unchanged devices", pkg: "internal/dra/publish", name: "Unchanged", within: 10 * time.Millisecond},
		{what: "Publishing 1,024 unchanged devices: API writes", pkg: "internal/dra/publish", name: "Unchanged", unit: publishWritesUnit},
		{what: "Status writes for a claim of 8 devices", pkg: "internal/dra/claim", name: "PrepareEightDevices", unit: prepareWritesUnit, most: 1},
		{what: handover + ": ratio to the kernel's link moves", pkg: "internal/dra/handover", name: "Attach", unit: movesUnit, most: maxMoves},
		{what: handover + ": time", pkg: "internal/dra/handover", name: "Attach", within: time.Second},
		{what: hanging + ": ratio to the kernel's link moves", pkg: "internal/dra/handover", name: "AttachWhilePreparesHang", unit: movesUnit, most: maxMoves},
		{what: hanging + ": time", pkg: "internal/dra/handover", name: "AttachWhilePreparesHang", within: time.Second},
		{what: "Assigning 50 cluster configurations to 5,000 nodes", pkg: "internal/operator/assign", name: "Fleet", within: 100 * time.Millisecond},
		{what: "Assignment when all configurations conflict", pkg: "internal/operator/assign", name: "AllConflicting", within: 100 * time.Millisecond},
		{what: "Assignment after one node changes", pkg: "internal/operator/assign", name: "OneNode", within: time.Millisecond},
	}
}

// packageTargets compares the package benchmarks with their limits.
func (r *report) packageTargets() (out []target) {
	for _, p := range packageLimits() {
		t := target{what: p.what, limit: p.limit(), found: "not measured"}
		for _, m := range r.micro {
			if m.pkg == p.pkg && m.name == p.name {
				p.evaluate(&t, m)
			}
		}
		out = append(out, t)
	}
	return out
}

func (p packageLimit) limit() string {
	switch {
	case p.unit == "":
		return "≤ " + millis(p.within)
	case p.most == 0:
		return "0"
	}
	return fmt.Sprintf("≤ %v", p.most)
}

func (p packageLimit) evaluate(t *target, m micro) {
	if p.unit == "" {
		t.found, t.reached = millis(time.Duration(m.nanos)), m.nanos <= float64(p.within)
		return
	}
	if v, ok := m.own[p.unit]; ok {
		t.found, t.reached = fmt.Sprintf("%.5g", v), v <= p.most
	}
}
