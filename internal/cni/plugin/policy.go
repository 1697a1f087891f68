// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"sync"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/facts"
)

func (t *transaction) wantsFilters() bool { return t.client != nil && t.client.WantsPolicy() }

// awaitFilters has the agent enforce network policies on the recorded attachments, before their links exist.
func (t *transaction) awaitFilters(ctx context.Context, sandbox plan.Sandbox) error {
	if !t.wantsFilters() {
		return nil
	}
	ctx, cancel := t.step(ctx)
	defer cancel()
	return t.client.Policy(ctx, protocol.PolicyRequest{Sandbox: sandbox})
}

// startFilters lets the agent work while the primary network is attached, unless that network can have a
// filter or needs the connection to the agent. Call wait before any other step.
func (t *transaction) startFilters(ctx context.Context, primary *plan.Attachment) (wait func() error, _ error) {
	if !t.wantsFilters() || facts.IsNAD(primary.Network) || primary.IPAM != nil {
		return func() error { return nil }, t.awaitFilters(ctx, t.sandbox)
	}
	done := make(chan error, 1)
	go func() { done <- t.awaitFilters(ctx, t.sandbox) }()
	return sync.OnceValue(func() error { return <-done }), nil
}
