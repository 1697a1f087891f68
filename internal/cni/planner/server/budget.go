// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/weftnet/weft/internal/cni/protocol"
)

// reader wraps a session and reads a request's body only after acquiring its size from the server's
// memory budget. It releases the budget after the response or when the session ends.
type reader struct {
	*session
	ctx context.Context // Read takes no context

	head [protocol.HeaderSize]byte
	seen int   // header bytes read
	held int64 // bytes acquired from the budget
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if r.seen == len(r.head) {
		return r.conn.Read(p)
	}
	n, err := r.conn.Read(p[:min(len(p), len(r.head)-r.seen)])
	copy(r.head[r.seen:], p[:n])
	r.seen += n
	if r.seen == len(r.head) && err == nil {
		err = r.acquire(protocol.BodySize(r.head))
	}
	return n, err
}

// acquire waits for budget and then sets a deadline for the body. An oversized request needs no
// budget, because protocol.Serve rejects its header.
func (r *reader) acquire(size int64) error {
	if size > protocol.MaxMessage {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, r.s.idle)
	defer cancel()
	if err := r.s.budget.Acquire(ctx, size); err != nil {
		return errors.Join(fmt.Errorf("wait for memory to read a request of %d bytes: %w", size, err), os.ErrDeadlineExceeded)
	}
	r.held = size
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	if !r.s.draining {
		_ = r.conn.SetReadDeadline(time.Now().Add(min(r.s.arrive, r.s.idle)))
	}
	return nil
}

// Write sends a response and prepares to read the next header.
func (r *reader) Write(p []byte) (int, error) {
	n, err := r.session.Write(p)
	r.free()
	return n, err
}

func (r *reader) free() {
	r.s.budget.Release(r.held)
	r.held, r.seen = 0, 0
}
