// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package soak_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
)

const mib = 1 << 20

// gauge is a metric of the agent that must stay flat.
type gauge struct {
	metric string // start of its line in the metrics or the heap profile
	format string
	unit   float64
	slack  float64 // allowed growth in units, however long the run
}

// The heap's slack covers bounded buffers that take thousands of cycles to fill: the samples of recent
// calls and the list of sent events. Resident memory also includes code that is paged in and freed
// memory that Go has not yet returned.
var gauges = [...]gauge{
	{"# HeapAlloc =", "%.2f MiB heap", mib, 2},
	{"process_resident_memory_bytes", "%.1f MiB resident", mib, 16},
	{"process_open_fds", "%.0f descriptors", 1, 2},
	{"go_goroutines", "%.0f goroutines", 1, 10},
}

// usage has a value for each gauge.
type usage [len(gauges)]float64

// usage measures a ready agent after two garbage collections, which also empty its sync.Pools.
func (r *rig) usage(ctx context.Context) (u usage, err error) {
	const collect = "/debug/pprof/heap?gc=1&debug=1"
	pages := map[string]string{}
	for _, page := range []string{"/readyz", collect, collect, "/metrics"} {
		if pages[page], err = r.node.Get(ctx, page); err != nil {
			return u, err
		}
	}
	for i, g := range gauges {
		_, value, _ := strings.Cut(pages[collect]+pages["/metrics"], "\n"+g.metric+" ")
		if _, err := fmt.Sscan(value, &u[i]); err != nil {
			return u, fmt.Errorf("read metric %s: %w", g.metric, err)
		}
		u[i] /= g.unit
	}
	// A failed run keeps its logs, and this profile then shows what has grown.
	return u, os.WriteFile(filepath.Join(r.node.Logs, "heap.pprof"), []byte(pages[collect]), 0o644)
}

func (u usage) growth(baseline usage) error {
	var errs []error
	for i, g := range gauges {
		if u[i] > baseline[i]+g.slack {
			errs = append(errs, fmt.Errorf("the agent grew from "+g.format+" to "+g.format, baseline[i], u[i]))
		}
	}
	return errors.Join(errs...)
}

func (u usage) String() string {
	var parts []string
	for i, g := range gauges {
		parts = append(parts, fmt.Sprintf(g.format, u[i]))
	}
	return strings.Join(parts, ", ")
}

// testGrowthChecks makes the agent cache large networks and hold idle connections.
func (r *rig) testGrowthChecks(t *testing.T) {
	baseline, err := r.usage(t.Context())
	check(t, err)
	for i := range 60 {
		r.createNAD(t, fmt.Sprint("large-", i), `"type":"macvlan","comment":"`+strings.Repeat("x", 60_000)+`"`)
	}
	eventually.NoError(t, "growth to be reported", func() error {
		for range 30 {
			conn, err := net.Dial("unix", r.node.Path("/run/weft/debug.sock"))
			check(t, err)
			defer conn.Close()
		}
		now, err := r.usage(t.Context())
		check(t, err)
		for _, metric := range []string{"heap", "descriptors", "goroutines"} {
			if !strings.Contains(fmt.Sprint(now.growth(baseline)), metric) {
				return fmt.Errorf("%s: had %v, has %v", metric, baseline, now)
			}
		}
		return nil
	})
}
