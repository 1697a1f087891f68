// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// microRuns is the number of runs per package benchmark. A single one is too noisy.
const microRuns = 5

// micro is one of the packages' own benchmarks: a run, or the medians of several.
type micro struct {
	pkg    string // package path within the module
	name   string
	nanos  float64
	bytes  int64
	allocs int64
	// own holds custom metrics by unit.
	own map[string]float64
}

// microBenchmarks runs the package benchmarks that have a limit.
func microBenchmarks(ctx context.Context) ([]micro, error) {
	var pkgs, names []string
	for _, limit := range packageLimits() {
		pkgs, names = append(pkgs, "./"+limit.pkg), append(names, limit.name)
	}
	pattern := "^Benchmark(" + strings.Join(names, "|") + ")$"
	args := []string{"test", "-mod=readonly", "-trimpath", "-vet=off", "-run", "^$", "-bench", pattern, "-benchmem", "-benchtime", "100ms", "-count", strconv.Itoa(microRuns)}
	cmd := exec.CommandContext(ctx, "go", append(args, pkgs...)...)
	cmd.Env = append(os.Environ(), "GOFLAGS=", "GOWORK=off")
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("run the packages' benchmarks: %w\n%s%s", err, out.Bytes(), errs.Bytes())
	}
	return medians(parseMicro(out.String())), nil
}

// medians reduces the runs of each benchmark to the median of each metric.
func medians(runs []micro) (all []micro) {
	type benchmark struct{ pkg, name string }
	of := map[benchmark][]micro{}
	var order []benchmark
	for _, m := range runs {
		b := benchmark{m.pkg, m.name}
		if of[b] == nil {
			order = append(order, b)
		}
		of[b] = append(of[b], m)
	}
	for _, b := range order {
		m := micro{
			pkg: b.pkg, name: b.name,
			nanos:  middle(of[b], func(m micro) float64 { return m.nanos }),
			bytes:  middle(of[b], func(m micro) int64 { return m.bytes }),
			allocs: middle(of[b], func(m micro) int64 { return m.allocs }),
			own:    map[string]float64{},
		}
		for unit := range of[b][0].own {
			m.own[unit] = middle(of[b], func(m micro) float64 { return m.own[unit] })
		}
		all = append(all, m)
	}
	return all
}

// middle returns the upper median of one metric.
func middle[T cmp.Ordered](runs []micro, figure func(micro) T) T {
	values := make([]T, len(runs))
	for i, m := range runs {
		values[i] = figure(m)
	}
	slices.Sort(values)
	return values[len(values)/2]
}

// parseMicro reads what go test -bench -benchmem prints.
func parseMicro(out string) []micro {
	var all []micro
	pkg := ""
	for line := range strings.Lines(out) {
		if p, ok := strings.CutPrefix(strings.TrimSpace(line), "pkg: github.com/weftnet/weft/"); ok {
			pkg = p
			continue
		}
		fields := strings.Fields(line)
		if len(fields) < 4 || !strings.HasPrefix(fields[0], "Benchmark") {
			continue
		}
		m := micro{pkg: pkg, name: benchmarkName(fields[0]), own: map[string]float64{}}
		for i := 2; i+1 < len(fields); i += 2 {
			value, err := strconv.ParseFloat(fields[i], 64)
			if err != nil {
				continue
			}
			switch fields[i+1] {
			case "ns/op":
				m.nanos = value
			case "B/op":
				m.bytes = int64(value)
			case "allocs/op":
				m.allocs = int64(value)
			default:
				m.own[fields[i+1]] = value
			}
		}
		if m.nanos > 0 {
			all = append(all, m)
		}
	}
	return all
}

// benchmarkName drops the number of processors that go test appends.
func benchmarkName(s string) string {
	s = strings.TrimPrefix(s, "Benchmark")
	if i := strings.LastIndexByte(s, '-'); i > 0 {
		if _, err := strconv.Atoi(s[i+1:]); err == nil {
			return s[:i]
		}
	}
	return s
}
