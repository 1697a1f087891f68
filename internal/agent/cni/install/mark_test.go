// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/agent/cni/install"
)

// Nodes have plugins with this mark since 0.9.0. Never change its name or its value.
func TestPluginThatAReleaseMarkedIsUpdated(t *testing.T) {
	const name, value = "user.weft.sha256", "cba06b5736faf67e54b07b561eae94395e774c517a7d910a54369e1263ccfbd4"
	o := newHost(t)
	installed := filepath.Join(o.BinDir, "macvlan")
	must(t, os.WriteFile(installed, []byte("old"), 0o755))
	must(t, os.Chmod(installed, 0o755))
	if err := unix.Setxattr(installed, name, []byte(value), 0); err != nil {
		t.Skipf("no extended attributes: %v", err)
	}
	must(t, os.WriteFile(filepath.Join(filepath.Dir(o.Source), "macvlan"), []byte("new"), 0o644))
	must(t, install.AddPlugins(o, []string{"macvlan"}, io.Discard))
	if got, _ := os.ReadFile(installed); string(got) != "new" {
		t.Errorf("the plugin contains %q, want the new one", got)
	}
}
