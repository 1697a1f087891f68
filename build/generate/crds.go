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
	"strings"
)

const deepcopy = "zz_generated.deepcopy.go"

const crdIntro = `# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Written by make generate from %s: edit the types there.
`

// crds runs controller-gen for each API package. It is built from its own module, so that it is
// not among Weft's dependencies.
func crds(ctx context.Context) (map[string][]byte, error) {
	tmp, err := os.MkdirTemp("", "weft-generate-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(tmp) //nolint:errcheck // leftover temporary files are harmless

	gen := filepath.Join(tmp, "controller-gen")
	const tool = "sigs.k8s.io/controller-tools/cmd/controller-gen"
	if err := runTool(ctx, "go", "build", "-C", "build/crds", "-mod=readonly", "-buildvcs=false", "-trimpath", "-o", gen, tool); err != nil {
		return nil, err
	}

	files := map[string][]byte{}
	component := map[string]string{"vminetworkreports.yaml": "vmi/report", "addressleases.yaml": "ipam"}
	for _, apiDir := range []string{"api/v2alpha1", "api/v1alpha1"} {
		out := filepath.Join(tmp, apiDir)
		if err := runTool(ctx, gen, "object", "crd", "paths=./"+apiDir, "output:dir="+out); err != nil {
			return nil, err
		}

		entries, err := os.ReadDir(out)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			data, err := os.ReadFile(filepath.Join(out, e.Name()))
			if err != nil {
				return nil, err
			}
			if e.Name() == deepcopy {
				files[filepath.Join(apiDir, deepcopy)] = data
			} else { // group_plural.yaml
				_, plural, _ := strings.Cut(e.Name(), "_")
				target := filepath.Join("deploy", component[plural], "crd-"+plural)
				files[target] = append(fmt.Appendf(nil, crdIntro, apiDir), bytes.TrimPrefix(data, []byte("---\n"))...)
			}
		}
	}

	if len(files) != 6 {
		return nil, fmt.Errorf("controller-gen wrote %d files, want four CRDs and two %s", len(files), deepcopy)
	}
	return files, nil
}

func runTool(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run %s %s: %w", name, args[0], err)
	}
	return nil
}
