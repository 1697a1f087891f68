// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/selection"
)

// reported returns the dynamic addresses of whereabouts networks in the pods' network-status.
//
// Whoever can edit a pod can edit that annotation. An address that stored does not confirm therefore
// counts only as far as the pod could have obtained it: one per range for each request of the network.
func (s *snapshot) reported(stored []use) []use {
	type podAddress struct {
		uid string
		ip  netip.Addr
	}
	confirmed := map[podAddress]bool{}
	for _, u := range stored {
		confirmed[podAddress{u.holder.Pod.UID, u.ip}] = true
	}

	byNetwork := map[string][]subnet{}
	for _, n := range s.subnets {
		byNetwork[n.network] = append(byNetwork[n.network], n)
	}

	var all []use
	for _, name := range slices.Sorted(maps.Keys(s.pods)) {
		p := s.pods[name]
		ignored := 0
		requests := p.requests()
		taken := map[*subnet]int{}
		for _, e := range p.status() {
			for _, text := range e.IPs {
				ip, _ := netip.ParseAddr(text)
				i := slices.IndexFunc(byNetwork[e.Name], func(n subnet) bool { return n.Contains(ip) })
				if i < 0 {
					continue
				}
				n := &byNetwork[e.Name][i]
				known := confirmed[podAddress{p.Metadata.UID, ip}]
				taken[n]++
				if !known && taken[n] > requests[e.Name] {
					ignored++
					continue
				}
				all = append(all, use{address{n.config.Space, ip}, p.holder("", e.Interface), n.network, p.Metadata.DeletionTimestamp != "", !known})
			}
		}

		if ignored > 0 {
			s.warnings = append(s.warnings, fmt.Sprintf("ignoring %d of the addresses in the network-status of pod %s, "+
				"which it did not request and nothing else confirms; "+
				"if the pod really has them, delete it", ignored, name))
		}
	}
	return all
}

// status returns the pod's current network-status, with the networks as namespace/name.
func (p pod) status() []netstatus.Entry {
	object := corev1.Pod{
		Status:      p.Status,
		Annotations: p.Metadata.Annotations,
	}
	if cluster.StaleStatus(&object) != "" {
		return nil
	}
	entries, _ := netstatus.Parse(p.Metadata.Annotations) // it only adds to the stored entries
	for i, e := range entries {
		if !strings.Contains(e.Name, "/") {
			entries[i].Name = p.Metadata.Namespace + "/" + e.Name
		}
	}
	return entries
}

// requests counts how often the pod requests each network. A default network without a namespace is
// taken to be in Multus' default, kube-system.
func (p pod) requests() map[string]int {
	counts := map[string]int{}
	for annotation, namespace := range map[string]string{plan.NetworksAnnotation: p.Metadata.Namespace, plan.DefaultNetworkAnnotation: "kube-system"} {
		elements, _, _ := selection.Lenient(p.Metadata.Annotations[annotation])
		for _, e := range elements {
			counts[cmp.Or(e.Namespace, namespace)+"/"+e.Name]++
		}
	}
	return counts
}

// checkSpaces finds networks whose addresses are stored under another network_name than the NAD's.
func (s *snapshot) checkSpaces(stored, reported []use) {
	type key struct {
		pod, ifName string
		ip          netip.Addr
	}
	spaces := map[key][]string{}
	for _, u := range stored {
		k := key{u.holder.Pod.UID, u.holder.Interface, u.ip}
		spaces[k] = append(spaces[k], u.space)
	}
	for _, u := range reported {
		if got := spaces[key{u.holder.Pod.UID, u.holder.Interface, u.ip}]; len(got) > 0 && !slices.Contains(got, u.space) {
			s.problemf("network %s has network_name %q, but the address of pod %s is stored under %q; "+
				"pass whereabouts.conf with --flat-file, or recreate the pod",
				u.network, u.space, u.holder.Pod, got[0])
		}
	}
}
