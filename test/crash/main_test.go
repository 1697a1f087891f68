// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import (
	"os"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// TestMain runs the suite in its own namespaces, so it cannot affect the host.
func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }
