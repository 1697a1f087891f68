// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

// hideDefaultSocket mounts an empty /run, so that a configuration without agentSocket cannot reach
// an agent on the host. The test must not be parallel.
func hideDefaultSocket(t *testing.T) {
	t.Helper()
	kerneltest.Need(t)
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount("/run", syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}
