// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package audit checks a cluster's networks against the kernel. It imports nothing from Weft, so that a
// mistake in the product cannot hide itself. It identifies a sandbox by its pod's IP address, and a
// link's network by its subnet.
package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// primary stands for the network of eth0.
const primary = "primary"

// Network is what an administrator expects of a NAD.
type Network struct {
	Name    string
	Subnets []netip.Prefix // a pod has one address in each; IPv4 first
	Leased  bool
	Space   string // of its leases
	// Allows reports whether a pod that starts now may get an address. nil allows any.
	Allows    func(netip.Addr) bool
	Sticky    bool     // a StatefulSet's pods keep their addresses
	Published bool     // a Service of the same name selects all pods
	BrokenOn  []string // nodes where a pod may lack the network, if an event says so
}

// Snapshot is the state of a cluster at rest.
type Snapshot struct {
	Objects
	Networks  []Network
	Sandboxes []Sandbox
}

// attachment is a link of a running pod.
type attachment struct {
	Link
	pod     *corev1.Pod
	sandbox string
	network Network
}

func (a attachment) String() string { return a.pod.Name + "/" + a.Name }

// Check returns every difference between the objects and the kernel.
func (s Snapshot) Check() error {
	all, errs := s.attachments()
	for pod := range s.running {
		own := slices.DeleteFunc(slices.Clone(all), func(a attachment) bool { return a.pod != pod })
		errs = append(errs, s.checkNetworks(pod, own), checkStatus(pod, own))
	}
	for _, n := range s.Networks {
		if n.Published {
			errs = append(errs, s.checkEndpoints(n, all))
		}
	}
	for _, e := range s.Events {
		if e.Reason == "AddressConflict" {
			errs = append(errs, fmt.Errorf("%s has the event %s: %s", e.InvolvedObject.Name, e.Reason, e.Message))
		}
	}
	return errors.Join(slices.Concat(errs, s.checkLeased(all), s.checkLeases(all))...)
}

func (s Snapshot) running(yield func(*corev1.Pod) bool) {
	for i := range s.Pods {
		if s.Pods[i].Status.Phase == corev1.PodRunning && !yield(&s.Pods[i]) {
			return
		}
	}
}

// attachments assigns each link to its pod and network. It ignores the eth0 of an unknown sandbox,
// which may belong to a pod in another namespace.
func (s Snapshot) attachments() (all []attachment, errs []error) {
	for _, sandbox := range s.Sandboxes {
		pod := s.podOf(sandbox)
		for _, l := range sandbox.Links {
			network, known := s.networkOf(pod, l)
			switch {
			case l.Unusable:
				errs = append(errs, fmt.Errorf("%s on %s cannot use all of %s", l.Name, sandbox.Node, l.Addresses))
			case pod != nil && known:
				all = append(all, attachment{l, pod, sandbox.Path, network})
			case pod != nil:
				errs = append(errs, fmt.Errorf("%s/%s has %s, which fits no network", pod.Name, l.Name, l.Addresses))
			case l.Name != "eth0":
				errs = append(errs, fmt.Errorf("%s with %s on %s belongs to no running pod", l.Name, l.Addresses, sandbox.Node))
			}
		}
	}
	return all, errs
}

func (s Snapshot) podOf(sandbox Sandbox) *corev1.Pod {
	for pod := range s.running {
		for _, l := range sandbox.Links {
			if l.Name == "eth0" && len(l.Addresses) > 0 && l.Addresses[0].String() == pod.Status.PodIP {
				return pod
			}
		}
	}
	return nil
}

// networkOf prefers a network that the pod requests, because two may have the same subnets. pod may be nil.
func (s Snapshot) networkOf(pod *corev1.Pod, l Link) (found Network, ok bool) {
	for _, n := range s.Networks {
		if slices.EqualFunc(n.Subnets, l.Addresses, netip.Prefix.Contains) && (!ok || pod != nil && slices.Contains(Requested(pod), n.Name)) {
			found, ok = n, true
		}
	}
	if ok {
		return found, true
	}
	return Network{Name: primary}, l.Name == "eth0"
}

// Requested returns the networks in a pod's annotation, which must be a list of plain names.
func Requested(pod *corev1.Pod) []string {
	return strings.FieldsFunc(pod.Annotations["k8s.v1.cni.cncf.io/networks"], func(r rune) bool { return r == ',' })
}

func (s Snapshot) checkNetworks(pod *corev1.Pod, own []attachment) error {
	var got []string
	for _, a := range own {
		got = append(got, a.network.Name)
	}
	want := slices.DeleteFunc(append(Requested(pod), primary), func(name string) bool {
		return !slices.Contains(got, name) && s.explained(pod, name)
	})
	return compare("the networks of "+pod.Name, got, want)
}

// explained reports whether a network is broken on the pod's node and an event of the pod names it.
// Events outlive their causes, so an event alone excuses nothing.
func (s Snapshot) explained(pod *corev1.Pod, network string) bool {
	return slices.ContainsFunc(s.Networks, func(n Network) bool {
		return n.Name == network && slices.Contains(n.BrokenOn, pod.Spec.NodeName)
	}) && slices.ContainsFunc(s.Events, func(e corev1.Event) bool {
		return e.InvolvedObject.UID == pod.UID && strings.Contains(e.Message, network)
	})
}

func checkStatus(pod *corev1.Pod, own []attachment) error {
	var status []struct {
		Name, Interface, MAC string
		IPs                  []netip.Addr
		Default              bool
	}
	if err := json.Unmarshal([]byte(pod.Annotations["k8s.v1.cni.cncf.io/network-status"]), &status); err != nil {
		return fmt.Errorf("the network-status of %s: %w", pod.Name, err)
	}
	var got, want []string
	for _, e := range status {
		name := strings.TrimPrefix(e.Name, pod.Namespace+"/")
		if e.Default {
			name = primary
		}
		slices.SortFunc(e.IPs, netip.Addr.Compare)
		got = append(got, fmt.Sprintf("%s %s %s %s", name, e.Interface, e.MAC, e.IPs))
	}
	for _, a := range own {
		want = append(want, fmt.Sprintf("%s %s %s %s", a.network.Name, a.Name, a.MAC, a.Addresses))
	}
	return compare("the network-status of "+pod.Name, got, want)
}

func (s Snapshot) checkEndpoints(n Network, all []attachment) error {
	var got, want []string
	for _, slice := range s.Slices {
		for _, e := range slice.Endpoints {
			if slice.Labels[discoveryv1.LabelServiceName] == n.Name && (e.Conditions.Ready == nil || *e.Conditions.Ready) {
				got = append(got, e.Addresses...)
			}
		}
	}
	for _, a := range all {
		for _, address := range a.Addresses {
			if a.network.Name == n.Name {
				want = append(want, address.String())
			}
		}
	}
	return compare("the endpoints of "+n.Name, got, want)
}

func (a attachment) is(h Holder) bool {
	return h.Pod.UID == a.pod.UID && h.Node == a.pod.Spec.NodeName && h.Interface == a.Name
}

// checkLeased requires a lease in the network's current space for each address.
func (s Snapshot) checkLeased(all []attachment) (errs []error) {
	for _, a := range all {
		for _, address := range a.Addresses {
			if a.network.Leased && !slices.ContainsFunc(s.Leases, func(l Lease) bool {
				return l.Spec.Address == address && l.Spec.Space == a.network.Space && slices.ContainsFunc(l.Spec.Holders, a.is)
			}) {
				errs = append(errs, fmt.Errorf("%s has %s without a lease in space %q", a, address, a.network.Space))
			}
		}
	}
	return errs
}

// checkLeases requires that each holder has the address, and that a claim lists a lease without holders, unless that is a reservation.
func (s Snapshot) checkLeases(all []attachment) (errs []error) {
	for _, lease := range s.Leases {
		l := lease.Spec
		for _, h := range l.Holders {
			has := func(a attachment) bool { return a.is(h) && slices.Contains(a.Addresses, l.Address) }
			if !slices.ContainsFunc(all, has) && !s.awaitsRepair(h, l.Address) {
				errs = append(errs, fmt.Errorf("%s is leased to %s/%s on %s, which does not have it", l.Address, h.Pod.Name, h.Interface, h.Node))
			}
		}
		if len(l.Holders) == 0 && !lease.Reserved() && !slices.ContainsFunc(s.Claims, func(c Claim) bool {
			return c.Metadata.Name == l.Claim.Name && slices.ContainsFunc(c.Status.IPs, func(p netip.Prefix) bool { return p.Addr() == l.Address })
		}) {
			errs = append(errs, fmt.Errorf("the lease of %s has neither a holder nor a claim", l.Address))
		}
	}
	return errs
}

// awaitsRepair reports whether the holder is a running pod that is known to have lost the address.
func (s Snapshot) awaitsRepair(h Holder, address netip.Addr) bool {
	for pod := range s.running {
		for _, n := range s.Networks {
			if pod.UID == h.Pod.UID && s.explained(pod, n.Name) && slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(address) }) {
				return true
			}
		}
	}
	return false
}

func compare(what string, got, want []string) error {
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s: got %q, want %q", what, got, want)
	}
	return nil
}
