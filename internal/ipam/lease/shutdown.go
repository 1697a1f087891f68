// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"time"
)

const (
	flushTimeout = 3 * time.Second
	// shutdownWait is how long a stopping agent on a node that is not ready waits for the node's last DELs.
	shutdownWait = 5 * time.Second
	// readyTimeout limits how long a slow API server delays the stop of an agent.
	readyTimeout = time.Second
)

// releaseLast releases the unused addresses of an agent that stops. In a graceful node shutdown, the kubelet stops the
// agent just before it kills the pods whose time is up, so the agent then waits for their DELs.
func (a *Allocator) releaseLast(ctx context.Context) error {
	end := a.sched.now().Add(shutdownWait)
	err := a.flush(ctx)
	if err != nil || !a.holdsAny() || !a.mayShutDown(ctx) {
		return err
	}

	for a.holdsAny() && a.sched.now().Before(end) && a.sched.pause(ctx, leasePoll) {
		err = a.flush(ctx)
	}
	return err
}

// flush releases all addresses that are unused now.
func (a *Allocator) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	a.recheck("")
	return a.release(ctx)
}

func (a *Allocator) holdsAny() bool { return a.Stats().Held > 0 }

// mayShutDown reports whether this node is known not to be ready, as it is during a graceful shutdown.
func (a *Allocator) mayShutDown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	n, err := a.cfg.Store.Node(ctx, a.cfg.Node)
	return err == nil && !n.Ready
}
