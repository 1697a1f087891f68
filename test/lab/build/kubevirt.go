// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package build

import (
	"context"
	"path/filepath"
)

// KubeVirt builds KubeVirt's programs and the lab's own commands in test/lab/kubevirt.
func (b Builder) KubeVirt(ctx context.Context) (Set, error) {
	return b.set(ctx, recipe{name: "kubevirt", module: filepath.Join(b.Root, "test/lab/kubevirt"), jobs: []job{{
		cgo:     true, // for runc's packages
		flags:   []string{"-tags=netgo osusergo libvirt_dlopen", "-ldflags=-s -w"},
		targets: []string{"tool", "./..."},
	}}})
}

// KubeVirtSource returns the directory of KubeVirt's module.
func (b Builder) KubeVirtSource(ctx context.Context) (string, error) {
	return b.source(ctx, filepath.Join(b.Root, "test/lab/kubevirt"), "kubevirt.io/kubevirt")
}
