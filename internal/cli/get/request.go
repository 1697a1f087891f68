// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"context"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/kube/rest"
)

// A Request holds the arguments and selectors of a get command.
type Request struct {
	Namespace      string   // empty for all namespaces
	Names          []string // empty for all objects
	Labels, Fields string   // selectors; the agent does not support them
}

// Select returns a lister that applies the request's selectors to resource.
func (r Request) Select(api cluster.Finder, resource rest.Resource) cluster.Selection {
	q := rest.Query{Resource: resource, Labels: r.Labels, Fields: r.Fields}
	if len(r.Names) == 1 {
		q.Fields = strings.TrimPrefix(q.Fields+",metadata.name="+r.Names[0], ",")
	}
	return cluster.Selection{API: api, Query: q}
}

// Keep removes the items that r does not name and returns the names of the rest.
func Keep[T any](r Request, items *[]T, name func(T) string) []string {
	*items = slices.DeleteFunc(*items, func(item T) bool { return len(r.Names) > 0 && !slices.Contains(r.Names, name(item)) })
	names := make([]string, len(*items))
	for i, item := range *items {
		names[i] = name(item)
	}
	return names
}

// ListNetworks lists NADs from the API server.
func ListNetworks(ctx context.Context, api cluster.Finder, r Request) (output.Result, error) {
	l, err := Networks(ctx, r.Select(api, rest.NADs()), r.Namespace)
	if err != nil {
		return output.Result{}, err
	}
	names := Keep(r, &l.Networks, func(item Network) string { return item.Name })
	return output.Result{Value: l, Table: l.WriteTable, Wide: l.writeWide, Names: names, Notes: l.Unseen}, nil
}

// ListPods lists pods from the API server.
func ListPods(ctx context.Context, api cluster.Finder, r Request) (output.Result, error) {
	l, err := Pods(ctx, r.Select(api, rest.Pods()), r.Namespace, r.Names...)
	if err != nil {
		return output.Result{}, err
	}
	names := Keep(r, &l.Pods, func(item Pod) string { return item.Name })
	notes := slices.Clone(l.Unseen)
	if l.Others > 0 && len(r.Names) == 0 {
		notes = append(notes, output.Count(l.Others, "pod")+" without network annotations")
	}
	return output.Result{Value: l, Table: l.WriteTable, Wide: l.writeWide, Names: names, Notes: notes}, nil
}

// ListDevices lists published devices. Selectors apply to their ResourceSlices.
func ListDevices(ctx context.Context, api cluster.Finder, r Request) (output.Result, error) {
	l, err := Devices(ctx, Request{Labels: r.Labels, Fields: r.Fields}.Select(api, rest.ResourceSlices()))
	if err != nil {
		return output.Result{}, err
	}
	names := Keep(r, &l.Devices, func(item OfferedDevice) string { return item.Name })
	return output.Result{Value: l, Table: l.WriteTable, Names: names, Notes: l.Unseen}, nil
}

// ListClaims lists ResourceClaims from the API server.
func ListClaims(ctx context.Context, api cluster.Finder, r Request) (output.Result, error) {
	l, err := Claims(ctx, r.Select(api, rest.ResourceClaims()), r.Namespace)
	if err != nil {
		return output.Result{}, err
	}
	names := Keep(r, &l.Claims, func(item AllocatedClaim) string { return item.Name })
	return output.Result{Value: l, Table: l.WriteTable, Names: names, Notes: l.Unseen}, nil
}

// ListConfigs lists the network driver's node configurations.
func ListConfigs(ctx context.Context, api cluster.Finder, r Request) (output.Result, error) {
	l, err := Configs(ctx, r.Select(api, rest.NodeConfigs()))
	if err != nil {
		return output.Result{}, err
	}
	names := Keep(r, &l.Configs, func(item NodeConfig) string { return item.Node })
	return output.Result{Value: l, Table: l.WriteTable, Names: names, Notes: l.Unseen}, nil
}
