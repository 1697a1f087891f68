// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// packages reports figures from the packages' own Go benchmarks.
func (b *bench) packages(ctx context.Context) error {
	plugin, err := os.Stat(b.weft.Path("weft-cni"))
	if err != nil {
		return err
	}
	b.add(weftRow("Size of `weft-cni`", "MiB", float64(plugin.Size())/mib).limit(6))

	figures := []struct {
		name, pkg, benchmark, unit string
		limit                      float64
	}{
		{"Announcing a dual-stack interface: percent of the bridge plugin's ADD", "host/kernel", "Announce", "%ADD", 5},
		{"DRA hand-over of 8 links: ratio to the kernel's link moves", "dra/handover", "Attach", "x/moves", 1.25},
		{"DRA hand-over while 50 Prepare calls hang: the same ratio", "dra/handover", "AttachWhilePreparesHang", "x/moves", 1.25},
		{"DRA claim of 8 devices: status writes", "dra/claim", "PrepareEightDevices", "writes/claim", 1},
		{"DRA publishing of 1,024 unchanged devices: API writes", "dra/publish", "Unchanged", "writes/op", 0},
		{"500 idle VMs: percent of one core", "vm/report", "Steady500", "%core", 1},
		{"500 idle VMs: bytes per VM", "vm/report", "Steady500", "B/machine", 20 << 10},
		{"500 idle VMs: API writes", "vm/report", "Steady500", "writes", 0},
	}

	outputs := map[string][]byte{}
	for _, f := range figures {
		if outputs[f.benchmark] == nil {
			cmd := exec.CommandContext(ctx, "go", "test", "-mod=readonly", "-trimpath", "-tags=grpcnotrace", "-vet=off", "-run=^$",
				"-bench=^Benchmark"+f.benchmark+"$", "-benchtime=100ms", "-count=5", "./internal/"+f.pkg)
			cmd.Env = append(os.Environ(), "GOFLAGS=", "GOWORK=off")
			if outputs[f.benchmark], err = cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("run Benchmark%s: %w\n%s", f.benchmark, err, outputs[f.benchmark])
			}
		}
		values := metric(string(outputs[f.benchmark]), f.unit)
		if len(values) == 0 {
			return fmt.Errorf("no %s in the output of Benchmark%s:\n%s", f.unit, f.benchmark, outputs[f.benchmark])
		}
		b.add(weftRow(f.name, "", median(values)).limit(f.limit))
	}
	return nil
}

// metric returns the values with the given unit in the output of go test -bench.
func metric(output, unit string) (values []float64) {
	for line := range strings.Lines(output) {
		fields := strings.Fields(line)
		if i := slices.Index(fields, unit); i > 0 && strings.HasPrefix(line, "Benchmark") {
			if value, err := strconv.ParseFloat(fields[i-1], 64); err == nil {
				values = append(values, value)
			}
		}
	}
	return values
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
