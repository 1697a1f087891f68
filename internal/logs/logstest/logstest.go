// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package logstest captures logs and process output in tests.
//
// Unlike bytes.Buffer, its Buffer can be read while other goroutines write to it.
package logstest

import (
	"bytes"
	"sync"
)

// Buffer is text that may be read while it is written. The zero value is empty.
type Buffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String is everything that was written.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
