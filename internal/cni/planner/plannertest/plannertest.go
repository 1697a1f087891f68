// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package plannertest provides a stand-in agent for tests of weft-cni. It runs the real planner on a
// Unix socket, with one pod whose annotation a test can change.
//
// Only tests import it.
package plannertest

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"sync"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/report"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// Agent answers every request with pod default/pod-a, UID uid-1.
type Agent struct {
	mu            sync.Mutex
	asked         string
	nads          map[string]string
	migrating     bool
	contested     bool
	releasesEarly bool   // set by ReleaseEarly
	primary       string // set by Launch
	enforce       func() // set by Enforce

	// Set by Report.
	annotations map[string]string
	events      []planner.Event
	nodeIPs     []netip.Addr

	// Set by EnableIPAM.
	allocator *lease.Allocator
	leases    *lease.Memory
}

var (
	_ planner.Allocator  = (*Agent)(nil)
	_ planner.IPAMSource = (*Agent)(nil)
)

// Listen starts an Agent that serves socket until the test ends.
func Listen(t testing.TB, socket string) *Agent {
	t.Helper()
	a := &Agent{nads: map[string]string{}}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		wg.Wait()
	})
	wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer conn.Close()
				_ = protocol.Serve(conn, conn, func(req protocol.Request) protocol.Response {
					return a.answer(context.WithoutCancel(t.Context()), req)
				})
			})
		}
	})
	return a
}

func (a *Agent) answer(ctx context.Context, req protocol.Request) protocol.Response {
	a.mu.Lock()
	enforce := a.enforce
	a.mu.Unlock()
	if enforce != nil && req.Verb == protocol.VerbPolicy {
		enforce()
	}

	res := planner.Handle(ctx, req, a.open, report.Answer)
	res.Policy = enforce != nil && res.Plan != nil
	return res
}

// Enforce makes each plan ask for filters. The Agent calls enforce where a real one writes them.
func (a *Agent) Enforce(enforce func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.enforce = enforce
}

// Ask sets the pod's networks annotation.
func (a *Agent) Ask(annotation string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asked = annotation
}

// Migrate starts or ends a live migration that has the pod as its target.
func (a *Agent) Migrate(migrating bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.migrating = migrating
}

// Launch makes the pod a VM's launcher, with this network in place of the pod network.
func (a *Agent) Launch(primary string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.primary = primary
}

// Network creates or updates a NAD.
func (a *Agent) Network(name, config string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nads[name] = config
}

// Pod implements planner.Source.
func (a *Agent) Pod(context.Context, string, string) (*plan.Pod, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	annotations := map[string]string{plan.NetworksAnnotation: a.asked}
	maps.Copy(annotations, a.annotations)
	if a.primary != "" {
		annotations[plan.DefaultNetworkAnnotation] = a.primary
	}
	return &plan.Pod{Namespace: "default", Name: "pod-a", UID: "uid-1", Annotations: annotations, Launcher: a.primary != "", MigrationTarget: a.migrating}, nil
}

// NAD implements planner.Source.
func (a *Agent) NAD(_ context.Context, ref plan.NADRef) (plan.NAD, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	config, ok := a.nads[ref.Name]
	return plan.NAD{Found: ok, Config: config}, nil
}

// Devices implements planner.Source.
func (a *Agent) Devices(context.Context, *plan.Pod) (map[string][]string, error) {
	return map[string][]string{}, nil
}

// RunOn sets the node's addresses, which are otherwise unknown.
func (a *Agent) RunOn(ips ...netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.nodeIPs = ips
}

// NodeIPs implements planner.NodeSource.
func (a *Agent) NodeIPs(*plan.Pod) []netip.Addr {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.nodeIPs
}

// Warnings implements planner.Source.
func (a *Agent) Warnings() []cnierr.Warning { return nil }

// Report makes the Agent ask for the outcome of each ADD, and gives the pod more annotations.
func (a *Agent) Report(annotations map[string]string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.annotations = map[string]string{}
	maps.Copy(a.annotations, annotations)
}

// Warned returns the pod's Warning events since the last call. It needs Report.
func (a *Agent) Warned() []planner.Event {
	a.mu.Lock()
	defer a.mu.Unlock()
	events := a.events
	a.events = nil
	return events
}

func (a *Agent) open(*netconf.Conf) (planner.Source, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.annotations != nil {
		return reporter{a}, nil
	}
	return a, nil
}

// reporter is an Agent that implements planner.Reporter.
type reporter struct{ *Agent }

var _ planner.Reporter = reporter{}

// Annotate discards the annotation.
func (reporter) Annotate(context.Context, planner.PodRef, string, func(string) string) error {
	return nil
}

// Emit keeps warnings for Warned.
func (r reporter) Emit(_ planner.PodRef, e planner.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.Type() == "Warning" {
		r.events = append(r.events, e)
	}
}
