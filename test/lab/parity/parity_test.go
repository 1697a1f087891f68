// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package parity_test runs the same workloads through thick Multus and through Weft, and compares what the
// pods get, which of their connections work, and by which links. The migration guide lists the differences
// that it accepts.
package parity_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

func TestMain(m *testing.M) { lab.Main(m, 0) }

// comparison has three nodes with the same links and addresses.
type comparison struct {
	multus, weft *node
	switchedOff  *node // Weft with every off switch of the table
	table        []row
	shown        map[string]bool // the titles of the rows that explained a difference
	passed       int             // comparisons
}

// stage says whether the workloads' scripts have run.
type stage int

const (
	attached stage = iota
	running
)

func TestOnlyDocumentedDifferences(t *testing.T) {
	for _, p := range primaries() {
		t.Run(p.name, func(t *testing.T) {
			c := newComparison(t, p)
			createNetworks(t) // before Multus starts, which fails an ADD while its cache lags
			c.multus = startMultus(t, p, prepareMultus(t))
			if c.runWorkloads(t, workloads()) { // otherwise -run or a failure hides some rows
				c.checkRowsShown(t)
			}
			t.Run("damaged", c.detectDamage)
			if os.Getenv("WEFT_E2E_FULL") != "" {
				t.Run("programs", c.comparePrograms)
			}
		})
	}
}

// newComparison starts the two nodes with Weft.
func newComparison(t *testing.T, p primary) *comparison {
	t.Helper()
	c := &comparison{table: readTable(t, p), shown: map[string]bool{}}
	c.weft = startWeft(t, "weft", p, nil)
	c.switchedOff = startWeft(t, "off", p, c.table)
	return c
}

// runWorkloads reports whether every workload that the kernel supports was compared, and passed.
func (c *comparison) runWorkloads(t *testing.T, all []workload) (complete bool) {
	t.Helper()
	for i := range all {
		all[i].unsupported = c.multus.probe(t.Context(), all[i].needs)
	}
	supported := slices.DeleteFunc(slices.Clone(all), func(w workload) bool { return w.unsupported != nil })

	c.onNodes(t, supported, func(n *node, w workload) error { return n.attach(t.Context(), w) })
	t.Run("attached", func(t *testing.T) { c.compare(t, all, attached) })

	c.onNodes(t, supported, func(n *node, w workload) error { return n.forgetPathMTUs(t.Context(), w) })
	c.onNodes(t, supported, func(n *node, w workload) error { return n.work(t.Context(), w) })
	// The agent reports these last, so it has by then also seen what the other workloads did.
	for _, w := range supported {
		if w.awaits != "" {
			eventually.NoError(t, w.name+": the event "+w.awaits, func() error { return c.weft.hasWarning(t.Context(), w, w.awaits) })
		}
	}
	t.Run("running", func(t *testing.T) { c.compare(t, all, running) })

	t.Cleanup(func() {
		ctx := context.WithoutCancel(t.Context())
		c.onNodes(t, supported, func(n *node, w workload) error { return n.detach(ctx, w) })
	})
	return c.passed == 2*len(supported)
}

func (c *comparison) checkRowsShown(t *testing.T) {
	t.Helper()
	for _, r := range c.table {
		if !c.shown[r.title] {
			t.Errorf("no workload shows the row %q of %s", r.title, guide)
		}
	}
}

// onNodes calls f for one workload after the other, so that each gets the same addresses on all nodes.
func (c *comparison) onNodes(t *testing.T, all []workload, f func(*node, workload) error) {
	t.Helper()
	var nodes errgroup.Group
	for _, n := range []*node{c.multus, c.weft, c.switchedOff} {
		nodes.Go(func() (failed error) {
			for _, w := range all {
				if err := f(n, w); err != nil {
					failed = errors.Join(failed, fmt.Errorf("%s on %s: %w", w.name, n.role, err))
				}
			}
			return failed
		})
	}
	if err := nodes.Wait(); err != nil {
		t.Fatal(err)
	}
}

func (c *comparison) compare(t *testing.T, all []workload, s stage) {
	t.Helper()
	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(3) // a comparison often waits for the connections that fail
	for _, w := range all {
		group.Go(func() error {
			t.Run(w.name, func(t *testing.T) {
				if w.unsupported != nil {
					t.Skipf("the kernel has no %s links: %v", w.needs, w.unsupported)
				}
				// Duplicate address detection, status writes and the handshakes of VPNs finish in the background.
				var shown []row
				eventually.NoError(t, "only the differences of "+guide, func() (err error) {
					shown, err = c.rowsShown(t.Context(), w, s)
					return err
				})
				mu.Lock()
				defer mu.Unlock()
				c.passed++
				for _, r := range shown {
					c.shown[r.title] = true
				}
			})
			return nil
		})
	}
	must(t, group.Wait())
}

// rowsShown returns the rows that explain how Weft's pod differs, and checks their off switches.
func (c *comparison) rowsShown(ctx context.Context, w workload, s stage) ([]row, error) {
	var want, got []string
	var both errgroup.Group
	both.Go(func() (err error) {
		want, err = c.multus.facts(ctx, w)
		return err
	})
	both.Go(func() (err error) {
		got, err = c.weft.facts(ctx, w)
		return err
	})
	if err := both.Wait(); err != nil {
		return nil, err
	}

	shown, err := explain(c.table, w, differences(want, got))
	if s == attached {
		err = errors.Join(err, lacking("Weft", got, promised(c.table, w)))
	} else {
		err = errors.Join(err, lacking("Multus", want, w.has), lacking("Weft", got, w.has))
	}
	if err != nil || !slices.ContainsFunc(shown, row.hasSwitch) {
		return shown, err
	}

	if got, err = c.switchedOff.facts(ctx, w); err != nil {
		return nil, err
	}
	if _, err := explain(switchedOff(c.table), w, differences(want, got)); err != nil {
		return nil, fmt.Errorf("with every off switch: %w", err)
	}
	return shown, nil
}
