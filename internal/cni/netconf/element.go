// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import "fmt"

// ElementError is an error in one element of an array.
type ElementError struct {
	Index int
	Err   error
}

// ElementErrorf formats an error for element i.
func ElementErrorf(i int, format string, args ...any) error {
	return &ElementError{i, fmt.Errorf(format, args...)}
}

func (e *ElementError) Error() string { return fmt.Sprintf("[%d] %v", e.Index, e.Err) }

// Unwrap returns the cause.
func (e *ElementError) Unwrap() error { return e.Err }
