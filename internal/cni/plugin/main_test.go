// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == announcer {
		os.Exit(runAnnouncer())
	}
	if filepath.Base(os.Args[0]) == "weft-cni" {
		os.Exit(runWithShortCleanup())
	}
	os.Exit(kerneltest.Main(m))
}
