// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package traffic says whether MultiNetworkPolicies allow a connection, and why.
//
// It reads policies and pods from manifests or from a cluster, and evaluates the filters that the agent
// would install. It sends no packet.
package traffic

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/policy"
)

// Objects holds the inputs of the policies.
type Objects struct {
	Policies map[string]*policy.Policy // by namespace/name
	Pods     map[string]*Pod           // likewise

	namespaces map[string]map[string]string
	unseen     []string
}

// Pod is a pod or a workload's template.
type Pod struct {
	*policy.Pod
	node     string
	networks []string // requested or attached
	attached bool     // network-status has its addresses, if it gets any
}

// NewObjects returns an empty set.
func NewObjects() *Objects {
	return &Objects{Policies: map[string]*policy.Policy{}, Pods: map[string]*Pod{}, namespaces: map[string]map[string]string{}}
}

// World returns the objects as the compiler needs them.
func (o *Objects) World() *policy.World {
	w := &policy.World{Namespaces: maps.Clone(o.namespaces)}
	for _, name := range slices.Sorted(maps.Keys(o.Policies)) {
		w.Policies = append(w.Policies, o.Policies[name])
	}
	var pods []*policy.Pod
	for _, p := range o.Pods {
		pods = append(pods, p.Pod)
		labels := map[string]string{corev1.LabelMetadataName: p.Namespace} // the API server adds it
		maps.Copy(labels, o.namespaces[p.Namespace])
		w.Namespaces[p.Namespace] = labels
	}
	w.Pods = func([]string) []*policy.Pod { return pods }
	return w
}

func (o *Objects) addPod(p *corev1.Pod) {
	parsed := get.ParsePod(rest.Object{Meta: rest.Meta{Namespace: p.Namespace, Annotations: p.Annotations}})
	pod := &Pod{Pod: policy.PodOf(p), node: p.Spec.NodeName, attached: len(parsed.Status) > 0 && p.Spec.NodeName != "" && !facts.Finished(p.Status.Phase)}
	pod.Addresses = policy.Addresses(p)
	for _, e := range parsed.Status {
		pod.networks = append(pod.networks, e.Name)
	}
	for _, r := range parsed.Networks {
		pod.networks = append(pod.networks, r.Network)
	}
	pod.networks = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(pod.networks))), func(n string) bool { return !facts.IsNAD(n) || p.Spec.HostNetwork })
	o.Pods[p.Namespace+"/"+p.Name] = pod
}

// decode converts the manifest's field at path through JSON, as the API server reads it.
func decode(m manifests.Object, path []string, into any) error {
	var fields map[string]any
	if err := m.Node.Decode(&fields); err != nil {
		return err
	}
	for _, key := range path {
		fields, _ = fields[key].(map[string]any)
	}
	raw, err := json.Marshal(fields)
	return cmp.Or(err, json.Unmarshal(raw, into))
}

// ParsePolicy parses a manifest of the kind policy.Kind. namespace is the default.
func ParsePolicy(m manifests.Object, namespace string) (*policy.Policy, error) {
	if m.APIVersion != policy.APIVersion && m.APIVersion != "" { // typed lists omit it
		return nil, fmt.Errorf("apiVersion must be %s for a %s", policy.APIVersion, policy.Kind)
	}
	var object policy.Object
	if err := decode(m, nil, &object); err != nil {
		return nil, fmt.Errorf("cannot decode the %s: %w", policy.Kind, err)
	}
	object.Namespace = cmp.Or(object.Namespace, namespace, "default")
	return policy.Parse(&object), nil
}

// Add adds an object of set, if it is a policy, a namespace, a pod or a workload.
func (o *Objects) Add(set *manifests.Set, m manifests.Object) error {
	switch {
	case m.Kind == policy.Kind:
		p, err := ParsePolicy(m, set.Namespace)
		if err != nil {
			return fmt.Errorf("%s: %w", m.Place, err)
		}
		o.Policies[p.String()] = p
	case m.Kind == "Namespace":
		var n corev1.Namespace
		_ = decode(m, nil, &n) // fields with the wrong type stay empty
		o.namespaces[n.Name] = n.Labels
	case m.Ref.Name != "" && (m.Kind == "Pod" || m.Template != nil):
		var p corev1.Pod
		_ = decode(m, m.Template, &p)                      // a VM's spec is not a pod's, but has the labels
		planned, _ := set.Pod(m.Ref.Namespace, m.Ref.Name) // it has just been added
		p.Namespace, p.Name, p.Annotations = planned.Namespace, planned.Name, planned.Annotations
		o.addPod(&p)
	}
	return nil
}

// FromFiles reads manifests.
func FromFiles(ctx context.Context, options input.Options) (*Objects, error) {
	read, err := input.Read(ctx, options)
	if err != nil {
		return nil, err
	}
	o, set := NewObjects(), &manifests.Set{Namespace: options.Namespace}
	set.Inspect = func(p manifests.Problem) {
		if p.Skipped {
			o.unseen = append(o.unseen, fmt.Sprintf("the object at %s, which is malformed; weft lint shows why", p.Place))
		}
	}
	set.Visit = func(m manifests.Object) { err = cmp.Or(err, o.Add(set, m)) }
	for _, f := range read.Files {
		if f.Format == input.Manifests {
			set.Add(f.Name, f.Data)
		}
	}
	return o, cmp.Or(err, read.Unread)
}

// FromCluster reads the pods at the ends of a connection, with their namespaces and policies.
func FromCluster(ctx context.Context, api *rest.Client, ends [2]End) (*Objects, error) {
	o := NewObjects()
	for _, end := range ends {
		if err := o.fetchPod(ctx, api, end); err != nil {
			return nil, err
		}
	}
	agents, err := cluster.Agents(ctx, api)
	if err != nil {
		o.unseen = append(o.unseen, "whether the agents enforce policies: "+output.FirstError(err))
	}
	for _, name := range slices.Sorted(maps.Keys(o.Pods)) {
		pod := o.Pods[name]
		if err := o.fetchNamespace(ctx, api, pod.Namespace); err != nil {
			return nil, err
		}
		if a := agents[pod.node]; a != nil && a.Report != nil && !a.Report.Policy {
			o.unseen = append(o.unseen, fmt.Sprintf("whether another program enforces the policies of %s; on node %s, Weft does not (Helm value policy.enabled)", name, pod.node))
		}
	}
	return o, nil
}

// fetchPod adds the pod with an end's name, or those with its address.
func (o *Objects) fetchPod(ctx context.Context, api *rest.Client, end End) error {
	if end.Pod == "" {
		_, err := rest.Each(ctx, api, rest.Query{Resource: rest.Pods()}, func(p corev1.Pod) {
			if slices.ContainsFunc(policy.Addresses(&p), func(a policy.Address) bool { return a.IP == end.Address }) {
				o.addPod(&p)
			}
		})
		if err != nil {
			o.unseen = append(o.unseen, fmt.Sprintf("whether %s belongs to a pod: %s", end.Address, output.FirstError(err)))
		}
		return nil
	}
	namespace, name, _ := strings.Cut(end.Pod, "/")
	object, err := api.Pod(ctx, namespace, name)
	if err != nil {
		return err
	}
	var p corev1.Pod
	if err := json.Unmarshal(object.Raw, &p); err != nil {
		return fmt.Errorf("decode pod %s: %w", end.Pod, err)
	}
	o.addPod(&p)
	return nil
}

func (o *Objects) fetchNamespace(ctx context.Context, api *rest.Client, name string) error {
	if _, fetched := o.namespaces[name]; fetched {
		return nil
	}
	var n corev1.Namespace
	object, err := api.Get(ctx, rest.Namespaces(), "", name)
	if err == nil {
		err = json.Unmarshal(object.Raw, &n)
	}
	if o.namespaces[name] = n.Labels; err != nil {
		o.unseen = append(o.unseen, "the labels of namespace "+name+": "+output.FirstError(err))
	}
	policies, err := rest.List[policy.Object](ctx, api, rest.Query{Resource: rest.Policies(), Namespace: name})
	for i := range policies {
		p := policy.Parse(&policies[i])
		o.Policies[p.String()] = p
	}
	if cluster.NotServed(err) {
		return nil
	}
	return err
}
