// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weftnet/weft/test/binaries"
)

// One reachable call of reflect's MethodByName, as in text/template, makes the linker keep every exported
// method of every Kubernetes type. The agent then grows from 45 to 70 MB, and its resident memory by a fifth.
func TestLinkerDropsUnusedMethods(t *testing.T) {
	const limit = 55_000_000
	info, err := os.Stat(filepath.Join(binaries.Weft(t, "weft-agent"), "weft-agent"))
	if err != nil {
		t.Fatal(err)
	}
	if info.Size() > limit {
		t.Errorf("weft-agent has %d bytes, want at most %d; build it with -tags=grpcnotrace, "+
			"or look for <ReflectMethod> in the output of -ldflags=-dumpdep", info.Size(), limit)
	}
}
