// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/types"
	v1 "kubevirt.io/api/core/v1"
)

// PodCache reads the stored addresses of a pod interface. Read must be safe for concurrent use and
// return an error matching fs.ErrNotExist if nothing is stored. Package podcache implements it for
// KubeVirt's files.
type PodCache interface {
	Read(vmi types.UID, network string) (PodRead, error)
}

// NetStat maintains status.interfaces for the VMIs of one node. It is safe for concurrent use, and all
// controllers in a process should share one.
//
// Pod addresses are cached until the VMI moves to another pod, the interface becomes absent or
// Teardown is called. Failed and empty reads are not cached, so a file that appears later is seen by
// the next call.
type NetStat struct {
	cache  PodCache
	policy Policy

	mu       sync.Mutex
	teardown uint64 // counts Teardown calls, so that a read that raced with one is not cached
	volatile map[types.UID]map[podNetwork]PodRead
}

// podNetwork is the cache key within one VMI.
type podNetwork struct {
	pod     string // see podsOf
	network string
}

// Option configures a NetStat.
type Option func(*NetStat)

// WithPolicy sets the merge policy. The default is FamilyMerge.
func WithPolicy(p Policy) Option { return func(s *NetStat) { s.policy = p } }

// NewNetStat returns a NetStat that reads pod addresses from cache, which may be nil.
func NewNetStat(cache PodCache, options ...Option) *NetStat {
	s := &NetStat{cache: cache, policy: FamilyMerge, volatile: map[types.UID]map[podNetwork]PodRead{}}
	for _, o := range options {
		o(s)
	}
	return s
}

// UpdateStatus replaces vmi.Status.Interfaces if the merged list is not [Equal] to it. It does nothing
// if domain is nil. An error lists the unreadable sources; the status is still updated, using their
// previous values.
func (s *NetStat) UpdateStatus(vmi *v1.VirtualMachineInstance, domain *Domain) error {
	var unread []error
	for _, w := range s.Sync(vmi, domain) {
		if w.Code == SourceUnreadable {
			unread = append(unread, errors.New(w.Text))
		}
	}
	if len(unread) > 0 {
		return fmt.Errorf("vmi %s/%s: %w", vmi.Namespace, vmi.Name, errors.Join(unread...))
	}
	return nil
}

// Sync updates the status like UpdateStatus, but returns warnings instead of an error. Use it in
// virt-handler, which abandons its whole status update on an error. test/kubevirt/adapter.go in
// this repository is a complete adapter.
func (s *NetStat) Sync(vmi *v1.VirtualMachineInstance, domain *Domain) []Warning {
	if domain == nil {
		return nil
	}
	r := s.Compute(vmi, domain, nil)
	if !Equal(vmi.Status.Interfaces, r.Interfaces) {
		vmi.Status.Interfaces = r.Interfaces
	}
	return r.Warnings
}

// Compute returns the full merge result without modifying vmi. multus may be nil.
func (s *NetStat) Compute(vmi *v1.VirtualMachineInstance, domain *Domain, multus *MultusReport) Result {
	in := Input{
		Interfaces: vmi.Spec.Domain.Devices.Interfaces,
		Networks:   vmi.Spec.Networks,
		Previous:   vmi.Status.Interfaces,
		Domain:     domain,
		Multus:     multus,
		Policy:     s.policy,
	}
	if domain != nil {
		in.PodCache = s.readPods(vmi)
		defer s.evict(vmi)
	}
	return Merge(in)
}

// Teardown drops the VMI's cached pod addresses.
func (s *NetStat) Teardown(vmi *v1.VirtualMachineInstance) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.teardown++
	delete(s.volatile, vmi.UID)
}

// Cached reports whether the network's addresses are cached for the VMI's current pod.
func (s *NetStat) Cached(vmi *v1.VirtualMachineInstance, network string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.volatile[vmi.UID][podNetwork{podsOf(vmi), network}]
	return ok
}

// readPods reads every interface in the spec. It holds no lock during I/O.
func (s *NetStat) readPods(vmi *v1.VirtualMachineInstance) map[string]PodRead {
	if s.cache == nil {
		return nil
	}
	s.mu.Lock()
	teardown := s.teardown
	s.mu.Unlock()
	pods := podsOf(vmi)
	reads := make(map[string]PodRead, len(vmi.Spec.Domain.Devices.Interfaces))
	for i := range vmi.Spec.Domain.Devices.Interfaces {
		name := vmi.Spec.Domain.Devices.Interfaces[i].Name
		if r, ok := s.readPod(vmi.UID, podNetwork{pods, name}, teardown); ok {
			reads[name] = r
		}
	}
	return reads
}

// readPod reads one interface. teardown is the value of s.teardown when the merge began.
func (s *NetStat) readPod(uid types.UID, key podNetwork, teardown uint64) (PodRead, bool) {
	s.mu.Lock()
	r, ok := s.volatile[uid][key]
	s.mu.Unlock()
	if ok {
		return r, true
	}
	r, err := s.cache.Read(uid, key.network)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return PodRead{}, false
	case err != nil:
		return PodRead{Err: err}, true
	case !r.hasAddress():
		return r, true
	}
	r.PodIPs = slices.Clone(r.PodIPs)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.teardown != teardown {
		return r, true // the pod may be gone, so do not cache
	}
	if s.volatile[uid] == nil {
		s.volatile[uid] = map[podNetwork]PodRead{}
	}
	s.volatile[uid][key] = r
	return r, true
}

// evict drops cache entries of earlier pods and of absent or removed interfaces.
func (s *NetStat) evict(vmi *v1.VirtualMachineInstance) {
	pods := podsOf(vmi)
	keep := map[string]bool{}
	for i := range vmi.Spec.Domain.Devices.Interfaces {
		e := &vmi.Spec.Domain.Devices.Interfaces[i]
		keep[e.Name] = e.State != v1.InterfaceStateAbsent
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.volatile[vmi.UID] {
		if !keep[key.network] || key.pod != pods {
			delete(s.volatile[vmi.UID], key)
		}
	}
	if len(s.volatile[vmi.UID]) == 0 {
		delete(s.volatile, vmi.UID)
	}
}

// podsOf joins the UIDs of the VMI's pods on its node. Any change in that set invalidates the cache.
func podsOf(vmi *v1.VirtualMachineInstance) string {
	var uids []string
	for uid, node := range vmi.Status.ActivePods {
		if node == vmi.Status.NodeName || vmi.Status.NodeName == "" {
			uids = append(uids, string(uid))
		}
	}
	slices.Sort(uids)
	return strings.Join(uids, "\x00")
}
