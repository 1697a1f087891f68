// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	outOfServiceTaint = "node.kubernetes.io/out-of-service"
	mirrorAnnotation  = "kubernetes.io/config.mirror"
)

// reader makes a Cluster of a function that decodes one object.
type reader func(ctx context.Context, res rest.Resource, namespace, name string, out any) error

// Pod implements Cluster.
func (read reader) Pod(ctx context.Context, namespace, name string) (Pod, error) {
	var o struct {
		Metadata metav1.ObjectMeta
		Status   struct{ Phase string }
	}
	if err := read(ctx, rest.Pods(), namespace, name, &o); err != nil {
		return Pod{}, err
	}
	p := Pod{
		UID: string(o.Metadata.UID), StaticUID: o.Metadata.Annotations[mirrorAnnotation],
		Finished: o.Status.Phase == "Succeeded" || o.Status.Phase == "Failed",
	}
	if owner := metav1.GetControllerOf(&o.Metadata); owner != nil {
		p.Controller, p.Workload = *owner, owner.Kind+"/"+owner.Name
		for key, hash := range o.Metadata.Labels {
			if strings.HasSuffix(key, "pod-template-hash") { // Argo Rollouts adds a prefix
				p.Workload = strings.TrimSuffix(p.Workload, "-"+hash)
			}
		}
	}
	return p, nil
}

// Node implements Cluster.
func (read reader) Node(ctx context.Context, name string) (Node, error) {
	var o struct {
		Spec   struct{ Taints []struct{ Key string } }
		Status struct {
			Conditions []struct{ Type, Status string }
		}
	}
	if err := read(ctx, rest.Nodes(), "", name, &o); err != nil {
		return Node{}, err
	}
	var n Node
	for _, t := range o.Spec.Taints {
		n.OutOfService = n.OutOfService || t.Key == outOfServiceTaint
	}
	for _, c := range o.Status.Conditions {
		n.Ready = n.Ready || c.Type == "Ready" && c.Status == "True"
	}
	return n, nil
}

// Claim implements Cluster.
func (read reader) Claim(ctx context.Context, namespace, name string) (Claim, error) {
	var c Claim
	err := read(ctx, ClaimResource(), namespace, name, &c)
	return c, err
}

func (a *API) get(ctx context.Context, res rest.Resource, namespace, name string, out any) error {
	var o rest.Object
	if err := a.do(ctx, rest.Request{Method: http.MethodGet, Resource: res, Namespace: namespace, Name: name}, &o); err != nil {
		return err
	}
	if o.Meta.Name != name || o.Meta.UID == "" {
		return fmt.Errorf("get %s %s: %w", res.Kind, path.Join(namespace, name), rest.ErrGarbage)
	}
	return json.Unmarshal(o.Raw, out)
}

// Snapshot returns a Cluster that lists each kind once, when it is first needed. It is for one goroutine.
func Snapshot(list func(ctx context.Context, res rest.Resource, namespace string) ([]rest.Object, error)) Cluster {
	type listed struct {
		objects map[Reference]json.RawMessage
		err     error
	}
	lists := map[string]listed{}
	return reader(func(ctx context.Context, res rest.Resource, namespace, name string, out any) error {
		l, ok := lists[res.Kind]
		if !ok {
			objects, err := list(ctx, res, "")
			l = listed{map[Reference]json.RawMessage{}, translate(rest.Request{Resource: res}, err)}
			for _, o := range objects {
				l.objects[Reference{Namespace: o.Meta.Namespace, Name: o.Meta.Name}] = o.Raw
			}
			lists[res.Kind] = l
		}
		if l.err != nil {
			return l.err
		}
		raw, ok := l.objects[Reference{Namespace: namespace, Name: name}]
		if !ok {
			return ErrMissing
		}
		return json.Unmarshal(raw, out)
	})
}
