// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import (
	"context"
	"fmt"

	"github.com/weftnet/weft/internal/facts"
)

// ClusterID returns the UID of the namespace kube-system, which lasts as long as the cluster. If the server refuses to
// tell it, the error wraps facts.ErrNoClusterID. It lists, because the agent may not get namespaces.
func ClusterID(ctx context.Context, api Finder) (string, error) {
	const name = "kube-system"
	found, err := api.Find(ctx, Query{Resource: Namespaces(), Fields: "metadata.name=" + name})
	if Unavailable(err) {
		return "", fmt.Errorf("%w: %w", facts.ErrNoClusterID, err)
	}
	if err != nil {
		return "", err
	}

	for _, o := range found {
		if o.Meta.Name == name && o.Meta.UID != "" {
			return o.Meta.UID, nil
		}
	}
	return "", fmt.Errorf("%w: the API server does not list that namespace", facts.ErrNoClusterID)
}
