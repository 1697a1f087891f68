// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/planner/cached"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/policy"
	"github.com/weftnet/weft/internal/rule"
)

var errNoPod = fmt.Errorf("%w: the pod is not in its cache", errWaiting)

// table is what the Enforcer knows about the filter of one sandbox.
type table struct {
	mu       sync.Mutex // held during an update
	compiled time.Time  // an update needs a view that is newer
	// digest stands for the rules in the kernel, which can be megabytes. It is 0 if they are unknown.
	digest     uint64
	hash       maphash.Hash
	generation uint32 // of nftables after the write
	round      int64  // when the generation was last compared
	failing    bool   // an error was logged since the write

	filters atomic.Pointer[[]Filter] // without their counts
	counted map[string][2]uint64     // by link; what totals includes
}

func (e *Enforcer) tableOf(key journal.Key) *table {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.tables[key] == nil {
		e.tables[key] = &table{}
		e.tables[key].filters.Store(new([]Filter))
	}
	return e.tables[key]
}

func (e *Enforcer) forgetEnded() {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.tables, func(key journal.Key, _ *table) bool {
		_, exists := e.Records.Sandbox(key)
		return !exists
	})
}

// running returns a record and its pod. Both are nil if the sandbox has ended or is being removed.
func (e *Enforcer) running(key journal.Key) (*recordwatch.Sandbox, *informers.Pod, error) {
	s, exists := e.Records.Sandbox(key)
	if !exists || s.Dead || s.Undoing {
		return nil, nil, nil
	}
	pod, known := e.Cluster.Pod(s.PodNamespace, s.PodName)
	if !known || !cached.PlanPod(pod).Is(s.PodUID) {
		return nil, nil, errNoPod
	}
	return s, pod, nil
}

// update compiles the filter of a sandbox, and writes it if it differs.
func (e *Enforcer) update(v *view, key journal.Key) error {
	t := e.tableOf(key)
	t.mu.Lock()
	defer t.mu.Unlock()
	if v.created.Before(t.compiled) {
		v = e.caches.view(v.namespace)
	}
	s, pod, err := e.running(key)
	if s == nil {
		return err
	}
	links, err := e.linksOf(s)
	if err != nil || len(links) == 0 && t.digest == 0 && !s.Body.Plugged {
		return err
	}
	want, filters, unfiltered := e.compile(v, s, pod, links)
	if t.compiled = time.Now(); v.incomplete != nil && len(want) > 0 {
		return v.incomplete
	}
	// A pod that never had a filter must not fail for a kernel without nftables.
	if err := t.write(s, want, e.round.Load()); err != nil && len(want)+len(*t.filters.Load()) > 0 {
		return err
	}
	t.filters.Store(&filters)
	return unfiltered
}

// compile returns the filters of the selected links, and an error if one of them can have no effect.
func (e *Enforcer) compile(v *view, s *recordwatch.Sandbox, pod *informers.Pod, links []link) (want []filter.Link, filters []Filter, unfiltered error) {
	for _, l := range links {
		c := v.Compile(pod.Policy, l.networks...)
		if len(c.Policies) == 0 {
			continue
		}
		f := Filter{Link: Link{l.name, l.networks[0]}}
		if bridged := facts.BridgedName(l.name); pod.Launcher && len(bridged) <= maxLinkName {
			f.bridged = bridged
		}
		for _, p := range c.Policies {
			f.Policies = append(f.Policies, p.String())
			e.reportFaults(p)
		}
		if excess := cmp.Or(c.Excess[:]...); excess != "" {
			e.Cluster.Event(pod.Ref(), corev1.EventTypeWarning, ReasonInvalid, fmt.Sprintf("network %s, interface %s: rule %s and those after it: %s",
				f.Network, f.Name, excess, policy.ExcessText()), cause.Detail{Network: f.Network, Interface: f.Name})
		}
		if unfiltered == nil && bypasses(s, l.attachment) {
			unfiltered = fmt.Errorf("network %s, interface %s: %s selects it, but %w", f.Network, f.Name, c.Policies[0].Object(), errUnfiltered)
		}
		want, filters = append(want, filter.Link{Name: f.Name, Bridged: f.bridged, Sides: c.Sides}), append(filters, f)
	}
	return want, filters, unfiltered
}

// write installs the filters unless they are in force. Once a round, it asks the kernel whether they still are.
func (t *table) write(s *recordwatch.Sandbox, want []filter.Link, round int64) error {
	digest := t.digestOf(s, want)
	if digest == t.digest && (round == t.round || len(want) == 0) {
		return nil
	}
	ns, err := openNetns(s)
	if err != nil {
		return err
	}
	defer ns.Close()
	if t.round = round; digest == t.digest {
		if generation, err := ns.FilterGeneration(); err == nil && generation == t.generation {
			return nil
		}
	}
	t.digest = 0
	if t.generation, err = ns.SetFilters(want); err != nil {
		return err
	}
	t.digest, t.failing = digest, false
	return nil
}

func (t *table) digestOf(s *recordwatch.Sandbox, links []filter.Link) uint64 {
	h := &t.hash
	h.Reset()
	maphash.WriteComparable(h, s.Begun.UnixNano()) // another ADD can have the same key
	for _, l := range links {
		maphash.WriteComparable(h, [...]string{l.Name, l.Bridged})
		for _, side := range l.Sides {
			maphash.WriteComparable(h, side.Isolated)
			maphash.WriteComparable(h, len(side.Allow))
			for _, a := range side.Allow {
				maphash.WriteComparable(h, [...]int{len(a.Peers), len(a.Ports)})
				for _, r := range a.Peers {
					maphash.WriteComparable(h, r)
				}
				for _, p := range a.Ports {
					maphash.WriteComparable(h, p)
				}
			}
		}
	}
	return h.Sum64()
}

// reportFaults emits an event for a policy's first invalid part. Only nodes whose pods it selects do so.
func (e *Enforcer) reportFaults(p *policy.Policy) {
	for _, f := range p.Findings {
		if f.Severity == rule.Fault {
			about := rest.Reference{APIVersion: policy.APIVersion, Kind: policy.Kind, Namespace: p.Namespace, Name: p.Name, UID: p.UID}
			e.Cluster.Events().Record(rest.Event{About: about, Type: corev1.EventTypeWarning, Reason: ReasonInvalid, Message: f.Field + ": " + f.Text})
			return
		}
	}
}

// reportFailure reports that a pod that is meant to run keeps outdated rules, or has none.
func (e *Enforcer) reportFailure(key journal.Key, failure error) {
	s, pod, _ := e.running(key)
	if s == nil || !s.Finished || pod.Terminal || pod.Deleting {
		return
	}
	e.Cluster.Event(pod.Ref(), corev1.EventTypeWarning, ReasonNotEnforced, failure.Error(), cause.Detail{Cause: cause.PolicyNotEnforced})
	t := e.tableOf(key)
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.failing {
		t.failing = true
		e.log.Warn("cannot enforce the pod's policies", "pod", pod.Namespace+"/"+pod.Name, "error", failure)
	}
}
