// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package binaries

import (
	"os"
	"testing"
)

// SkipMissing skips a test for a program that is not installed. CI installs them all, so there the test fails.
// err may be nil.
func SkipMissing(tb testing.TB, what string, err error) {
	tb.Helper()
	if err != nil {
		what += ": " + err.Error()
	}
	if os.Getenv("WEFT_CI") != "" {
		tb.Fatalf("needs %s", what)
	}
	tb.Skipf("needs %s", what)
}
