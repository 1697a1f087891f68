// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"net/http"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/kube/rest"
)

// NotServed reports whether a list failed because the cluster lacks the resource type.
func NotServed(err error) bool { return rest.Code(err) == http.StatusNotFound }

// A Selection applies the user's selectors to the resource being listed, but not to
// related resources, such as the pods that are counted for each network.
type Selection struct {
	API   rest.Finder
	Query rest.Query
}

// List lists the objects in namespace, or in all namespaces if it is empty.
func (s Selection) List(ctx context.Context, resource rest.Resource, namespace string) ([]rest.Object, error) {
	q := rest.Query{Resource: resource, Namespace: namespace}
	if resource.Kind == s.Query.Resource.Kind {
		q.Labels, q.Fields = s.Query.Labels, s.Query.Fields
	}
	return s.API.Find(ctx, q)
}

// Nodes returns the nodes that match q, without their images and managed fields, which are most of their size.
func Nodes(ctx context.Context, api rest.Finder, q rest.Query) (nodes []corev1.Node, _ error) {
	q.Resource = rest.Nodes()
	err := rest.Visit(ctx, api, q, func(node corev1.Node) {
		node.ManagedFields = nil
		node.Status.Images = nil
		nodes = append(nodes, node)
	})
	if err != nil {
		return nil, err
	}
	return nodes, nil
}
