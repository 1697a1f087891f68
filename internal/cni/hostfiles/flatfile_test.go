// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package hostfiles

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
)

func TestFlatFile(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"good": `{"range":"10.0.0.0/24","etcd_password":"secret"}`, "text": "secret", "empty": "", "large": strings.Repeat(" ", maxFlatFile) + "{}",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, kind := range []string{"weft-ipam/", "whereabouts/"} {
		if f := Read(netconf.Defaults(), plan.Need(kind+dir+"/good"), ""); !f.Found || string(f.Data) != `{"range":"10.0.0.0/24"}` {
			t.Errorf("%s: got %s, %v", kind, f.Data, f.Warnings)
		}
	}
	// Only a missing file leads to the next path.
	for name, found := range map[string]bool{"missing": true, "text": false, "empty": false, "large": false, ".": false} {
		var r reader
		r.flatFile("", filepath.Join(dir, name), filepath.Join(dir, "good"))
		if f := r.file; f.Found != found || (len(f.Warnings) == 0) != found || strings.Contains(fmt.Sprint(f.Warnings), "secret") {
			t.Errorf("%s: got %+v", name, f)
		}
	}
}
