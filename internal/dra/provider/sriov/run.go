// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sriov

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/provider"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
)

// settleFor is how long new VFs may take to get their drivers and links.
const settleFor = 10 * time.Second

// runner holds the state of one Run.
type runner struct {
	*Manager

	devices []device.Device          // result of the last successful scan
	busy    map[pci.Addr]int         // PFs being changed, with the target count
	pending map[pci.Addr]*pendingVFs // PFs whose new VFs are not all ready
	retries map[pci.Addr]retry
	working sync.WaitGroup

	finished map[pci.Addr]error // results for busy PFs; guarded by mu
}

// pendingVFs tracks the new VFs of one PF.
type pendingVFs struct {
	until time.Time
	ready map[pci.Addr]bool // VFs that have had a link or VFIO driver
}

type retry struct {
	want  int // the count that failed; a different one is tried immediately
	at    time.Time
	pause time.Duration
	err   error
}

// Run implements device.Manager. A disabled manager publishes nothing and leaves PFs alone.
func (m *Manager) Run(ctx context.Context, publish func([]device.Device)) error {
	r := &runner{
		Manager:  m,
		busy:     map[pci.Addr]int{},
		pending:  map[pci.Addr]*pendingVFs{},
		retries:  map[pci.Addr]retry{},
		finished: map[pci.Addr]error{},
	}
	defer r.working.Wait()
	m.Scan(ctx, r.scan, publish)
	return nil
}

func (r *runner) scan(spec v2alpha1.SRIOVConfig) provider.Result {
	if !spec.Enabled {
		r.devices = nil
		return provider.Result{}
	}

	now := time.Now()
	origins := map[pci.Addr]origin{}
	r.copyOrigins(origins) // before and after, because a claim can start or end during the scan
	functions, err := r.conf.Kernel.Functions()
	r.copyOrigins(origins)
	inv := newInventory(functions)
	inv.origins = origins
	r.conf.Observe(inv.count, time.Since(now))

	problems := map[string]error{}
	if err != nil {
		problems[""] = fmt.Errorf("scan PCI devices: %w", err)
		if len(functions) == 0 && r.devices != nil {
			// An unreadable sysfs is no reason to withdraw all devices.
			return provider.Result{Devices: r.devices, Problems: problems}
		}
	}
	if links, err := r.conf.Kernel.HostLinks(); err != nil {
		problems[""] = errors.Join(problems[""], err)
	} else {
		inv.links = make(map[pci.Addr]kernel.Link, len(links))
		for _, link := range links {
			if _, seen := inv.links[link.PCI]; !seen || link.Name == first(inv.functions[link.PCI].Netdevs) { // the uplink, not a representor
				inv.links[link.PCI] = link
			}
		}
	}

	r.provision(spec, inv, now, problems)
	held := r.settle(spec, inv, now, problems)
	r.withholdForUdev(inv, held)
	r.devices = inv.devices(held)
	return provider.Result{Devices: r.devices, Problems: problems, Next: r.due(now)}
}

// due returns the next retry or settle deadline, or the zero time.
func (r *runner) due(now time.Time) (due time.Time) {
	sooner := func(at time.Time) {
		if at.After(now) && (due.IsZero() || at.Before(due)) {
			due = at
		}
	}
	for _, f := range r.pending {
		sooner(f.until)
	}
	for _, t := range r.retries {
		sooner(t.at)
	}
	for _, at := range r.udevDeadlines() {
		sooner(at)
	}
	return due
}
