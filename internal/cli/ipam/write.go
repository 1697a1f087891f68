// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"context"
	"iter"
	"net/http"
	"net/url"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/kube/rest"
)

const parallelWrites = 16

// save creates an object, or updates it if it has a resourceVersion. It stores the response in object.
func (m *migration) save(ctx context.Context, resource rest.Resource, object metav1.Object, query url.Values) error {
	r := rest.Request{Method: http.MethodPost, Resource: resource, Namespace: object.GetNamespace(), Name: object.GetName(), Query: query, Body: object}
	if object.GetResourceVersion() != "" {
		r.Method = http.MethodPut
	}
	return m.api.Do(ctx, r, object)
}

// replace creates or overwrites a cluster-scoped object.
func (m *migration) replace(ctx context.Context, resource rest.Resource, object metav1.Object) error {
	var old rest.Object
	err := m.api.Do(ctx, rest.Request{Method: http.MethodGet, Resource: resource, Name: object.GetName()}, &old)
	if err != nil && !rest.NotFound(err) {
		return err
	}
	object.SetResourceVersion(old.Meta.ResourceVersion)
	return m.save(ctx, resource, object, nil)
}

// remove deletes an object if it exists. An object that was read must not have changed since.
func (m *migration) remove(ctx context.Context, resource rest.Resource, object metav1.Object) error {
	var options metav1.DeleteOptions
	if version := object.GetResourceVersion(); version != "" {
		options.Preconditions = &metav1.Preconditions{UID: new(object.GetUID()), ResourceVersion: &version}
	}
	r := rest.Request{Method: http.MethodDelete, Resource: resource, Namespace: object.GetNamespace(), Name: object.GetName(), Body: options}
	if err := m.api.Do(ctx, r, nil); !rest.NotFound(err) {
		return err
	}
	return nil
}

// forEach calls write in parallel, and returns the first error.
func forEach[T any](ctx context.Context, items iter.Seq[T], write func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelWrites)
	for item := range items {
		group.Go(func() error { return write(ctx, item) })
	}
	return group.Wait()
}
