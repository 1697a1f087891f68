// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
)

// component is a long-running part of the agent.
type component interface {
	Run(ctx context.Context) error
	String() string
}

// task adapts a function to component.
type task struct {
	name string
	run  func(ctx context.Context) error
}

// Run implements component.
func (t task) Run(ctx context.Context) error { return t.run(ctx) }

func (t task) String() string { return t.name }

// errExited is reported for a component that returns nil before it is canceled.
var errExited = errors.New("exited unexpectedly")

// group runs components in two tiers. The front tier accepts work and stops first, so that the back
// tier can finish what is in flight. One failure stops everything: a full restart is the best-tested
// way to recover.
type group struct {
	log *slog.Logger

	front, back         sync.WaitGroup
	frontCtx, backCtx   context.Context
	failFront, failBack context.CancelCauseFunc

	mu   sync.Mutex
	errs []error
}

func newGroup(ctx context.Context, log *slog.Logger) *group {
	g := &group{log: log}
	g.frontCtx, g.failFront = context.WithCancelCause(ctx)
	g.backCtx, g.failBack = context.WithCancelCause(context.WithoutCancel(ctx))
	return g
}

func (g *group) startFrontend(c component) { g.front.Go(func() { g.run(g.frontCtx, c) }) }
func (g *group) startBackend(c component)  { g.back.Go(func() { g.run(g.backCtx, c) }) }

func (g *group) run(ctx context.Context, c component) {
	err := c.Run(ctx)
	if err == nil && ctx.Err() == nil {
		err = errExited
	}
	if err == nil || (errors.Is(err, context.Canceled) && ctx.Err() != nil) {
		g.log.Debug("component stopped", "part", c.String())
		return
	}
	err = fmt.Errorf("%s: %w", c, err)
	g.mu.Lock()
	g.errs = append(g.errs, err)
	g.mu.Unlock()
	g.failFront(err)
}

// reason explains the shutdown: the first failure, if there was one.
func (g *group) reason() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.errs) > 0 {
		return g.errs[0].Error()
	}
	return "shutdown requested"
}

// wait blocks until cancellation or a failure, calls stopping, and stops the front tier and then the
// back tier. It returns all failures, joined.
func (g *group) wait(stopping func(reason string)) error {
	<-g.frontCtx.Done()
	stopping(g.reason())
	g.front.Wait()
	g.failBack(context.Canceled)
	g.back.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	return errors.Join(g.errs...)
}
