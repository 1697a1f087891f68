// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/weftnet/weft/internal/host/atomicfile"
)

// binary is a stripped binary's name and size.
type binary struct {
	name string
	size int64
}

// programs lists the binaries under test.
type programs struct {
	dir   string // the CNI_PATH of every call
	sizes []binary
}

// build compiles the binaries like "make build" and then copies them like the installer. A file
// written by the linker is more fragmented in the page cache and starts more slowly.
func build(ctx context.Context, dir string) (*programs, error) {
	p := &programs{dir: dir}
	for _, source := range []string{"./cmd/weft-cni", "./cmd/weft-planner", "./cmd/weft-planner-kube", "./cmd/weft-agent", "./test/bench/noop"} {
		name := filepath.Base(source)
		target := filepath.Join(dir, name)
		cmd := exec.CommandContext(ctx, "go", "build", "-mod=readonly", "-buildvcs=false", "-trimpath",
			"-ldflags=-s -w", "-o", target, source)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=", "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build %s: %w\n%s", name, err, out)
		}
		content, err := os.ReadFile(target)
		if err != nil {
			return nil, err
		}
		if err := atomicfile.File(target, 0o755, bytes.NewReader(content)); err != nil {
			return nil, err
		}
		p.sizes = append(p.sizes, binary{name: name, size: int64(len(content))})
	}
	// The NAD names this IPAM plugin, and a missing one would cause a warning.
	return p, os.Symlink("noop", filepath.Join(dir, "static"))
}
