// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package eventually lets a test wait for a condition. Only tests import it.
//
// The default timeout is long on purpose. It ends a test that would hang, and
// says nothing about how fast the code should be.
package eventually

import (
	"context"
	"errors"
	"time"
)

// Timeout is how long True and NoError wait.
const Timeout = time.Minute

// T is the part of testing.TB that the package uses. *rapid.T implements it too.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

var errFalse = errors.New("the condition is still false")

// True polls cond until it returns true, and fails the test after Timeout.
func True(t T, what string, cond func() bool) {
	t.Helper()
	NoError(t, what, func() error {
		if !cond() {
			return errFalse
		}
		return nil
	})
}

// NoError polls check until it returns nil, and fails the test with its last error after Timeout.
func NoError(t T, what string, check func() error) {
	t.Helper()
	Within(t, Timeout, what, check)
}

// Within is NoError with another timeout. The polling interval grows with the time
// already waited, so short waits end promptly and long waits use little CPU.
func Within(t T, timeout time.Duration, what string, check func() error) {
	t.Helper()
	start := time.Now()
	for {
		waited := time.Since(start) // read first, so that one check starts after the deadline
		err := check()
		if err == nil {
			return
		}
		if waited >= timeout {
			t.Fatalf("timed out after %v waiting for %s: %v", timeout, what, err)
			return
		}
		time.Sleep(min(max(waited/8, time.Millisecond), 500*time.Millisecond))
	}
}

// Panics fails the test unless run panics before its context ends, which it does after Timeout. A deferred wait
// for goroutines can hold a panic back: the process then keeps running without that part, and logs nothing.
func Panics(t T, run func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()

	var err error
	defer func() {
		switch value := recover(); {
		case value == nil:
			t.Fatalf("returned %v, want a panic", err)
		case ctx.Err() != nil:
			t.Fatalf("the panic came only when the context ended: %v", value)
		}
	}()
	err = run(ctx)
}
