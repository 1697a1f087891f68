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
func (r Request) Select(api rest.Finder, resource rest.Resource) cluster.Selection {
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

// lister is implemented by *rest.Client and cluster.Selection.
type lister interface {
	List(ctx context.Context, resource rest.Resource, namespace string) ([]rest.Object, error)
}

// narrow removes the n columns before the last one, which only -o wide shows.
func narrow(rows [][]string, n int) [][]string {
	for i, row := range rows {
		rows[i] = slices.Delete(row, len(row)-1-n, len(row)-1)
	}
	return rows
}

func commas(items []string) string { return output.Dash(strings.Join(items, ",")) }
