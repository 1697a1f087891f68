// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/mattfenwick/cyclonus/pkg/generator"
	"github.com/mattfenwick/cyclonus/pkg/matcher"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

// network is the NAD that all pods have.
const network = "x/lan"

// cluster is the state that cyclonus' cases expect and change.
type cluster struct {
	Namespaces map[string]map[string]string
	Pods       []*pod

	policies map[string]*networkingv1.NetworkPolicy
	created  byte // pods
}

type pod struct {
	Namespace, Name string
	Labels          map[string]string
	IP              netip.Addr
	Ports           []corev1.ContainerPort
}

// probe is a connection and cyclonus' verdict.
type probe struct {
	From, To int // indexes of Pods
	Protocol string
	Port     int32
	Allowed  bool
}

func newCluster() *cluster {
	c := &cluster{Namespaces: map[string]map[string]string{}, policies: map[string]*networkingv1.NetworkPolicy{}}
	for _, namespace := range []string{"x", "y", "z"} {
		c.label(namespace, map[string]string{"ns": namespace})
		for _, name := range []string{"a", "b", "c"} {
			c.addPod(namespace, name, map[string]string{"pod": name})
		}
	}
	return c
}

// cases returns all that cyclonus generates. Their ipBlocks surround the address of z/c.
func cases() []*generator.TestCase {
	return generator.NewTestCaseGenerator(true, newCluster().Pods[8].IP.String(), []string{"x", "y", "z"}, nil, nil).GenerateAllTestCases()
}

func (c *cluster) label(namespace string, labels map[string]string) {
	c.Namespaces[namespace] = map[string]string{corev1.LabelMetadataName: namespace}
	maps.Copy(c.Namespaces[namespace], labels)
}

// addPod spreads the addresses, so that a block and its exception each have some.
func (c *cluster) addPod(namespace, name string, labels map[string]string) {
	c.created++
	p := &pod{Namespace: namespace, Name: name, Labels: labels, IP: netip.AddrFrom4([4]byte{192, 168, c.created % 2, 9 * c.created})}
	for _, number := range []int32{80, 81} {
		for _, protocol := range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP} {
			portName := strings.ToLower(fmt.Sprint("serve-", number, "-", protocol))
			p.Ports = append(p.Ports, corev1.ContainerPort{Name: portName, ContainerPort: number, Protocol: protocol})
		}
	}
	c.Pods = append(c.Pods, p)
}

func (c *cluster) index(namespace, name string) int {
	return slices.IndexFunc(c.Pods, func(p *pod) bool { return p.Namespace == namespace && p.Name == name })
}

func (c *cluster) put(p *networkingv1.NetworkPolicy) { c.policies[p.Namespace+"/"+p.Name] = p }

func (c *cluster) apply(a *generator.Action) {
	switch {
	case a.CreatePolicy != nil:
		c.put(a.CreatePolicy.Policy)
	case a.UpdatePolicy != nil:
		c.put(a.UpdatePolicy.Policy)
	case a.DeletePolicy != nil:
		delete(c.policies, a.DeletePolicy.Namespace+"/"+a.DeletePolicy.Name)
	case a.CreateNamespace != nil:
		c.label(a.CreateNamespace.Namespace, a.CreateNamespace.Labels)
	case a.SetNamespaceLabels != nil:
		c.label(a.SetNamespaceLabels.Namespace, a.SetNamespaceLabels.Labels)
	case a.DeleteNamespace != nil:
		delete(c.Namespaces, a.DeleteNamespace.Namespace)
		c.Pods = slices.DeleteFunc(c.Pods, func(p *pod) bool { return p.Namespace == a.DeleteNamespace.Namespace })
	case a.CreatePod != nil:
		c.addPod(a.CreatePod.Namespace, a.CreatePod.Pod, a.CreatePod.Labels)
	case a.SetPodLabels != nil:
		c.Pods[c.index(a.SetPodLabels.Namespace, a.SetPodLabels.Pod)].Labels = a.SetPodLabels.Labels
	case a.DeletePod != nil:
		i := c.index(a.DeletePod.Namespace, a.DeletePod.Pod)
		c.Pods = slices.Delete(c.Pods, i, i+1)
	}
}

// probes returns a connection from every pod to every port of the others.
func (c *cluster) probes() (all []probe) {
	oracle := matcher.BuildNetworkPolicies(true, slices.Collect(maps.Values(c.policies)))
	peer := func(p *pod) *matcher.TrafficPeer {
		return &matcher.TrafficPeer{
			IP:       p.IP.String(),
			Internal: &matcher.InternalPeer{PodLabels: p.Labels, Namespace: p.Namespace, NamespaceLabels: c.Namespaces[p.Namespace]},
		}
	}
	for i, from := range c.Pods {
		for j, to := range c.Pods {
			for _, port := range to.Ports {
				traffic := &matcher.Traffic{
					Source:           peer(from),
					Destination:      peer(to),
					ResolvedPort:     int(port.ContainerPort),
					ResolvedPortName: port.Name,
					Protocol:         port.Protocol,
				}
				if i != j {
					all = append(all, probe{i, j, strings.ToLower(string(port.Protocol)), port.ContainerPort, oracle.IsTrafficAllowed(traffic).IsAllowed()})
				}
			}
		}
	}
	return all
}

// multiPolicies returns the policies as MultiNetworkPolicies, sorted by name.
func (c *cluster) multiPolicies() (all []*networkingv1.NetworkPolicy) {
	for _, name := range slices.Sorted(maps.Keys(c.policies)) {
		p := c.policies[name].DeepCopy()
		p.APIVersion = "k8s.cni.cncf.io/v1beta1"
		p.Kind = "MultiNetworkPolicy"
		p.Annotations = map[string]string{"k8s.v1.cni.cncf.io/policy-for": network}
		all = append(all, p)
	}
	return all
}
