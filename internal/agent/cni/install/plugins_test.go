// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/agent/cni/install"
)

func TestAddPluginsNeverOverwrites(t *testing.T) {
	o := newHost(t)
	names := []string{"bridge", "macvlan", "ptp"}
	for _, name := range names {
		must(t, os.WriteFile(filepath.Join(filepath.Dir(o.Source), name), []byte("ours"), 0o644))
	}
	must(t, os.WriteFile(o.BinDir+"/bridge", []byte("theirs"), 0o755))
	must(t, os.Symlink("not-mounted", o.BinDir+"/ptp"))
	for _, want := range [][]string{{"macvlan"}, nil} {
		if added, err := install.AddPlugins(o, names); err != nil || !slices.Equal(added, want) {
			t.Errorf("added %q, %v; want %q", added, err, want)
		}
	}
	for name, want := range map[string]string{"bridge": "theirs", "macvlan": "ours", "ptp": ""} {
		if got, _ := os.ReadFile(filepath.Join(o.BinDir, name)); string(got) != want {
			t.Errorf("%s contains %q, want %q", name, got, want)
		}
	}
	if info, err := os.Stat(o.BinDir + "/macvlan"); err != nil || info.Mode() != 0o755 {
		t.Errorf("macvlan is not executable: %v, %v", info, err)
	}
	for _, bad := range []string{"absent", "../image/bridge", "..", ""} {
		if _, err := install.AddPlugins(o, []string{bad}); err == nil || !strings.Contains(err.Error(), `"`+bad+`"`) {
			t.Errorf("plugin %q: got %v, want an error that names it", bad, err)
		}
	}
	if files := tree(t, o.BinDir); len(files) != len(names) {
		t.Errorf("unexpected files in binDir: %v", files)
	}
}
