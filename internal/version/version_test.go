// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package version_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/version"
	"github.com/weftnet/weft/test/binaries"
)

func TestSetByTheLinker(t *testing.T) {
	if v := version.String(); v == "" {
		t.Error("the default version is empty")
	}
	binaries.DependOnSources(t)
	program := filepath.Join(t.TempDir(), "say")
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-trimpath",
		"-ldflags=-X github.com/weftnet/weft/internal/version.release=v1.2.3 -X github.com/weftnet/weft/internal/version.commit=abc", "-o", program, "./testdata/say")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build with a version: %v\n%s", err, out)
	}
	out, err := exec.CommandContext(t.Context(), program).CombinedOutput()
	if err != nil || strings.TrimSpace(string(out)) != "v1.2.3+abc" {
		t.Errorf("got %v, %s", err, out)
	}
}
