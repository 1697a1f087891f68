// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package policy

import (
	"encoding/json"
	"net/netip"
	"unique"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/filter"
)

// Pod is what policies read of a pod.
type Pod struct {
	Namespace string
	Labels    map[string]string
	Ports     []NamedPort
	Addresses []Address
}

// NamedPort is a container's port.
type NamedPort struct {
	Name string
	filter.Port
}

// Address is a pod's address on a network, which is the namespace/name of a NAD.
type Address struct {
	Network string
	IP      netip.Addr
}

// PodOf returns a pod without its addresses.
func PodOf(p *corev1.Pod) *Pod {
	pod := &Pod{Namespace: unique.Make(p.Namespace).Value(), Labels: p.Labels}
	add := func(c *corev1.Container) {
		for _, port := range c.Ports {
			if port.Name != "" {
				pod.Ports = append(pod.Ports, NamedPort{port.Name, filter.Port{Protocol: protocols[port.Protocol], Number: uint16(port.ContainerPort)}})
			}
		}
	}
	for i := range p.Spec.Containers {
		add(&p.Spec.Containers[i])
	}
	for i := range p.Spec.InitContainers {
		if c := &p.Spec.InitContainers[i]; c.RestartPolicy != nil { // a sidecar
			add(c)
		}
	}
	return pod
}

// Addresses returns a pod's addresses on NADs. A pod that is not scheduled or has ended has none, whatever
// its network-status says.
func Addresses(p *corev1.Pod) (all []Address) {
	if p.Spec.HostNetwork || p.Spec.NodeName == "" || facts.Finished(p.Status.Phase) {
		return nil
	}
	var entries []struct {
		Name string
		IPs  []string
	}
	_ = json.Unmarshal([]byte(p.Annotations["k8s.v1.cni.cncf.io/network-status"]), &entries) // a malformed one lists nothing
	for _, e := range entries {
		for _, text := range e.IPs {
			if ip, err := netip.ParseAddr(text); err == nil && ip.Zone() == "" && facts.IsNAD(e.Name) {
				all = append(all, Address{unique.Make(e.Name).Value(), ip.Unmap()})
			}
		}
	}
	return all
}

// resolve returns the numbers that the pod has for named ports.
func (p *Pod) resolve(wanted []NamedPort) (all []filter.Ports) {
	for _, w := range wanted {
		for _, own := range p.Ports {
			if own.Name == w.Name && own.Protocol == w.Protocol {
				all = append(all, filter.Ports{Protocol: own.Protocol, From: own.Number, To: own.Number})
			}
		}
	}
	return all
}
