// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/kube/rest"
)

// quietTime is how long a command runs before it shows its progress.
const quietTime = 2 * time.Second

// A reading follows the reads of one command. Most checks go on after a failed read, so this is the one place that
// decides whether the command's result is complete.
type reading struct {
	terminal io.Writer
	started  time.Time

	mu     sync.Mutex
	shown  bool // the terminal has a line of progress
	timers []idleTimer
	failed []*rest.Error // the first error for each resource or object
}

// An idleTimer ends a context of WithIdleTimeout.
type idleTimer struct {
	*time.Timer

	timeout time.Duration
}

type readingKey struct{}

// Observe returns the context for a command's reads. Long lists show their progress on terminal.
func Observe(ctx context.Context, terminal io.Writer) context.Context {
	r := &reading{terminal: terminal, started: time.Now()}
	return rest.WithObserver(context.WithValue(ctx, readingKey{}, r), r)
}

func readingOf(ctx context.Context) *reading {
	r, _ := ctx.Value(readingKey{}).(*reading)
	return cmp.Or(r, &reading{})
}

// WithIdleTimeout returns a context that ends when no page has arrived for the given time.
func WithIdleTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })

	r := readingOf(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.timers = append(r.timers, idleTimer{timer, timeout})
	return ctx, func() { cancel(nil) }
}

// Unread returns an error that names what could not be read since Observe, or nil. It omits what the user may not
// read, and what the cluster does not have.
func Unread(ctx context.Context) error {
	r := readingOf(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.failed) == 0 {
		return nil
	}

	var names []string
	for _, e := range r.failed {
		names = append(names, e.Object)
	}
	return fmt.Errorf("the result is incomplete, because it lacks %s: %w; run the command again", strings.Join(names, ", "), r.failed[0])
}

// Listed implements rest.Observer.
func (r *reading) Listed(resource string, objects int, last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, timer := range r.timers {
		timer.Reset(timer.timeout)
	}

	if !last && time.Since(r.started) >= quietTime {
		fmt.Fprintf(r.terminal, clearLine+"weft: reading %s: %d so far", resource, objects)
		r.shown = true
	}
}

const clearLine = "\r\x1b[K"

// Ended implements rest.Observer.
func (r *reading) Ended(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.shown {
		fmt.Fprint(r.terminal, clearLine)
		r.shown = false
	}

	failure, _ := errors.AsType[*rest.Error](err)
	if failure == nil || rest.Unavailable(err) || errors.Is(err, rest.ErrName) {
		return
	}
	if !slices.ContainsFunc(r.failed, func(e *rest.Error) bool { return e.Object == failure.Object }) {
		r.failed = append(r.failed, failure)
	}
}
