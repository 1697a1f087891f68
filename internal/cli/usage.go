// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package cli holds the error type shared by all weft commands. The commands
// are implemented in its subpackages; cmd/weft parses their flags.
//
// A UsageError makes weft exit with code 2.
package cli

import (
	"fmt"
)

// A UsageError reports invalid flags, arguments or input paths. It makes weft exit with code 2.
type UsageError struct{ Err error }

func (e *UsageError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *UsageError) Unwrap() error { return e.Err }

// Usagef formats a UsageError like fmt.Errorf.
func Usagef(format string, args ...any) error {
	return &UsageError{Err: fmt.Errorf(format, args...)}
}
