// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc

import (
	"io"
	"strings"
	"sync"
)

// Log forwards the start of a child's stderr and keeps its end for error messages. It is safe
// for concurrent use.
type Log struct {
	mu      sync.Mutex
	w       io.Writer
	forward int // bytes that may still be forwarded
	keep    int
	tail    []byte
}

// NewLog returns a Log that copies the first forward bytes to w, if it is not nil, and keeps the
// last keep bytes.
func NewLog(w io.Writer, forward, keep int) *Log { return &Log{w: w, forward: forward, keep: keep} }

// Write never fails, so a broken log does not affect the child.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := min(len(b), l.forward); n > 0 && l.w != nil {
		l.forward -= n
		_, _ = l.w.Write(b[:n])
	}
	l.tail = append(l.tail, b...)
	l.tail = l.tail[max(0, len(l.tail)-l.keep):]
	return len(b), nil
}

// Tail returns the kept bytes without surrounding white space.
func (l *Log) Tail() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.TrimSpace(string(l.tail))
}
