// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/policy"
)

// filters returns what the kernel would get for each pod.
func (c *cluster) filters(t *testing.T) (all [][2]filter.Side) {
	t.Helper()
	var pods []*policy.Pod
	for _, p := range c.Pods {
		pod := policy.PodOf(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: p.Namespace, Labels: p.Labels}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Ports: p.Ports}}}})
		pod.Addresses = []policy.Address{{Network: network, IP: p.IP}}
		pods = append(pods, pod)
	}
	w := policy.World{Namespaces: c.Namespaces, Pods: func(namespaces []string, _ labels.Selector) []*policy.Pod {
		return slices.DeleteFunc(slices.Clone(pods), func(p *policy.Pod) bool { return !slices.Contains(namespaces, p.Namespace) })
	}}
	for _, p := range c.multiPolicies() {
		spec, err := json.Marshal(p.Spec)
		if err != nil {
			t.Fatal(err)
		}
		w.Policies = append(w.Policies, policy.Parse(&policy.Object{ObjectMeta: p.ObjectMeta, Spec: spec}))
	}
	for _, pod := range pods {
		sides := w.Compile(pod, network).Sides
		for d := range sides {
			sides[d] = filter.Side{Isolated: true, Allow: sides[d].Merged()}
		}
		all = append(all, sides)
	}
	return all
}

func TestVerdictsAgreeWithCyclonus(t *testing.T) {
	verdicts := map[bool]int{}
	for _, test := range cases() {
		c := newCluster()
		for i, step := range test.Steps {
			for _, a := range step.Actions {
				c.apply(a)
			}
			filters := c.filters(t)
			for _, p := range c.probes() {
				from, to := c.Pods[p.From], c.Pods[p.To]
				port, err := policy.ParsePort(fmt.Sprint(p.Port, "/", p.Protocol))
				_, leaves := filters[p.From][filter.Egress].Admits(to.IP, port)
				_, arrives := filters[p.To][filter.Ingress].Admits(from.IP, port)
				if verdicts[p.Allowed]++; err != nil || (leaves && arrives) != p.Allowed {
					t.Errorf("%s, step %d: %s/%s to %s/%s:%d/%s: want allowed=%t: %v", test.Description, i, from.Namespace, from.Name, to.Namespace, to.Name, p.Port, p.Protocol, p.Allowed, err)
					break
				}
			}
		}
	}
	t.Logf("%d cases: %d connections are allowed and %d denied", len(cases()), verdicts[true], verdicts[false])
	if verdicts[true] == 0 || verdicts[false] == 0 {
		t.Error("want both verdicts")
	}
}
