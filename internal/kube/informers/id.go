// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"context"
	"errors"

	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/wake"
)

// ID returns the result of rest.ClusterID. After one success it makes no more requests.
func (c *Cluster) ID(ctx context.Context) (string, error) {
	if id := c.id.Load(); id != nil {
		return *id, nil
	}

	ctx, cancel := context.WithTimeout(ctx, liveTimeout)
	defer cancel()
	id, err := rest.ClusterID(ctx, c.api.JSON().WithoutRetries())
	if err != nil {
		return "", err
	}
	c.id.Store(&id)
	return id, nil
}

// LearnID reads the ID once the caches have synced, so that VMs can start during a later outage. It repeats the request
// only after a temporary failure, and returns when ctx ends.
func (c *Cluster) LearnID(ctx context.Context) error {
	select {
	case <-c.synced:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		if _, err := c.ID(ctx); err == nil || errors.Is(err, facts.ErrNoClusterID) {
			break
		}
		wake.Pause(ctx, liveTimeout)
	}

	<-ctx.Done()
	return nil
}
