// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// TestMain plays the measured plugin when it is started as one: ADD holds heldBytes.
func TestMain(m *testing.M) {
	switch os.Getenv("CNI_COMMAND") {
	case "":
		os.Exit(kerneltest.MountMain(m))
	case "ADD":
		// Filled by the kernel: writing here would make the race detector hold as much again.
		_, err := syscall.Mmap(-1, 0, heldBytes, syscall.PROT_READ|syscall.PROT_WRITE,
			syscall.MAP_ANON|syscall.MAP_PRIVATE|syscall.MAP_POPULATE)
		if err != nil {
			panic(err)
		}
	case "CHECK":
		os.Exit(3)
	}
}

const heldBytes = 64 << 20

func TestHighWaterIsThatOfTheProcessAlone(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{weft: self}
	small, err := b.highWater(t.Context(), "DEL")
	if err != nil {
		t.Fatal(err)
	}
	large, err := b.highWater(t.Context(), "ADD")
	if err != nil {
		t.Fatal(err)
	}
	if small <= 0 || small >= heldBytes {
		t.Errorf("an idle process peaks at %d bytes", small)
	}
	if large < heldBytes || large > heldBytes+small+8<<20 {
		t.Errorf("a process that holds %d bytes peaks at %d, an idle one at %d", heldBytes, large, small)
	}
	if _, err := b.highWater(t.Context(), "CHECK"); err == nil || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("a process that exits 3: %v", err)
	}
}

func TestQuantile(t *testing.T) {
	ten := []time.Duration{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
	for _, c := range []struct {
		values []time.Duration
		q      float64
		want   time.Duration
	}{
		{nil, 0.5, 0},
		{ten[:1], 0.99, 1},
		{ten, 0, 1},
		{ten, 0.1, 1},
		{ten, 0.5, 5},
		{ten, 0.9, 9},
		{ten, 0.99, 10},
		{ten, 1, 10},
		{ten[:3], 0.5, 2},
	} {
		if got := quantile(c.values, c.q); got != c.want {
			t.Errorf("quantile %v of %d values: %d, want %d", c.q, len(c.values), got, c.want)
		}
	}
}

// good returns a report that just meets every limit.
func good() *report {
	r := &report{
		binaries: []binary{{"weft-cni", maxPluginBytes}, {"weft-planner", 1 << 30}},
		memories: []agentMemory{{100, 100, 25<<20 - 1, 10<<20 - 1, 0}, {250, 1000, 45<<20 - 1, 10<<20 - 1, 0}},
		peaks:    []peak{{"ADD", maxPeakBytes}, {"DEL", 1 << 30}},
		samples:  []sample{{addRequests: 3, agentAddWrites: 1}, {addRequests: 3, agentAddWrites: 1}, {addRequests: 2, agentAddWrites: 1}},
	}
	for _, p := range packageLimits() {
		m := r.microOf(p)
		if m == nil {
			r.micro = append(r.micro, micro{pkg: p.pkg, name: p.name, nanos: 1, own: map[string]float64{}})
			m = r.microOf(p)
		}
		if p.unit == "" {
			m.nanos = float64(p.within)
		} else {
			m.own[p.unit] = p.most
		}
	}
	return r
}

func (r *report) microOf(p packageLimit) *micro {
	for i, m := range r.micro {
		if m.pkg == p.pkg && m.name == p.name {
			return &r.micro[i]
		}
	}
	return nil
}

func TestTargets(t *testing.T) {
	if r := good(); !r.reached() {
		t.Errorf("a report within every limit misses one: %+v", r.targets())
	}
	spoils := map[string]func(*report){
		"ADD asks":     func(r *report) { r.samples[2].addRequests = 4 },
		"agent writes": func(r *report) { r.samples[2].agentAddWrites = 2 },
		"agent's DEL":  func(r *report) { r.samples[1].agentDelRequests = 1 },
		"agent memory": func(r *report) { r.memories[1].settled++ },
		"agent burst":  func(r *report) { r.memories[0].burst++ },
		"DEL asks":     func(r *report) { r.samples[1].delRequests = 1 },
		"no request":   func(r *report) { r.samples = slices.Clone(r.samples[:1]); r.samples[0].addRequests = 0 },
		"size":         func(r *report) { r.binaries[0].size++ },
		"memory":       func(r *report) { r.peaks[0].bytes++ },
	}
	for _, p := range packageLimits() {
		if p.unit == "" {
			spoils["more: "+p.what] = func(r *report) { r.microOf(p).nanos++ }
			continue
		}
		spoils["more: "+p.what] = func(r *report) { r.microOf(p).own[p.unit]++ }
		spoils["not measured: "+p.what] = func(r *report) { delete(r.microOf(p).own, p.unit) }
	}
	for name, spoil := range spoils {
		r := good()
		spoil(r)
		missed := 0
		for _, target := range r.targets() {
			if !target.reached {
				missed++
			}
		}
		if missed != 1 || r.reached() {
			t.Errorf("%s: %d limits missed, want 1", name, missed)
		}
	}
	r := good()
	r.samples, r.micro = nil, nil
	for i, target := range append(r.targets()[:4], r.packageTargets()...) {
		if target.reached {
			t.Errorf("without a sample, limit %d is reached: %+v", i, target)
		}
	}
}

func TestParseMicro(t *testing.T) {
	const out = `goos: linux
pkg: github.com/weftnet/weft/internal/cni/plan
cpu: Some CPU @ 2.00GHz
BenchmarkPlan100-2   	    1234	    812345 ns/op	  456789 B/op	     321 allocs/op
BenchmarkOdd/a-b     	       1	        12.5 ns/op	      42.0 MB/s	       0 B/op	       1 allocs/op
PASS
ok  	github.com/weftnet/weft/internal/cni/plan	1.2s
pkg: github.com/weftnet/weft/internal/host/journal
BenchmarkAppend
BenchmarkAppend-2    	     100	      2000 ns/op
`
	want := []micro{
		{"internal/cni/plan", "Plan100", 812345, 456789, 321, map[string]float64{}},
		{"internal/cni/plan", "Odd/a-b", 12.5, 0, 1, map[string]float64{"MB/s": 42}},
		{"internal/host/journal", "Append", 2000, 0, 0, map[string]float64{}},
	}
	if d := cmp.Diff(want, parseMicro(out), cmp.AllowUnexported(micro{})); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestMedians(t *testing.T) {
	runs := []micro{
		{"a", "X", 30, 7, 2, map[string]float64{"MB/s": 1}},
		{"a", "X", 10, 9, 2, map[string]float64{"MB/s": 3}},
		{"a", "Y", 5, 0, 0, map[string]float64{}},
		{"b", "X", 1, 1, 1, map[string]float64{}},
		{"a", "X", 20, 8, 3, map[string]float64{"MB/s": 2}},
		{"b", "X", 4, 1, 1, map[string]float64{}},
	}
	want := []micro{
		{"a", "X", 20, 8, 2, map[string]float64{"MB/s": 2}},
		{"a", "Y", 5, 0, 0, map[string]float64{}},
		{"b", "X", 4, 1, 1, map[string]float64{}},
	}
	if d := cmp.Diff(want, medians(runs), cmp.AllowUnexported(micro{})); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestFileSystem(t *testing.T) {
	const mounts = `21 1 254:0 / / rw,relatime - ext4 /dev/vda rw
22 21 0:20 / /tmp rw - tmpfs tmpfs rw
23 21 254:1 / /data rw shared:5 master:2 - xfs /dev/vdb rw
24 23 0:21 / /data rw - btrfs /dev/vdc rw
garbage
`
	for dir, want := range map[string]string{
		"/":           "ext4",
		"/srv/x":      "ext4",
		"/tmp":        "tmpfs",
		"/tmp/a/b":    "tmpfs",
		"/tmpfile":    "ext4",
		"/data/state": "btrfs",
	} {
		if got := fileSystem(mounts, dir); got != want {
			t.Errorf("%s is on %q, want %q", dir, got, want)
		}
	}
	if got := fileSystem("", "/"); got != "" {
		t.Errorf("no mounts: %q", got)
	}
}

func TestCPUModel(t *testing.T) {
	if got := cpuModel([]byte("processor\t: 0\nmodel name\t: Some CPU: fast\nmodel name\t: other\n")); got != "Some CPU: fast" {
		t.Errorf("got %q", got)
	}
	if got := cpuModel([]byte("processor\t: 0\n")); got != "" {
		t.Errorf("got %q", got)
	}
}
