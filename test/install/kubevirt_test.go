// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"

	"github.com/weftnet/weft/test/manual"
)

func TestKubeVirtGuideOverlay(t *testing.T) {
	overlay := manual.Code(t, "reference/vmi.md", "components:")
	overlay = strings.ReplaceAll("resources: [./deploy]\n"+overlay, "./deploy", "../../../deploy")
	dir := localTempDir(t)
	if err := os.WriteFile(filepath.Join(dir, "kustomization.yaml"), []byte(overlay), 0o600); err != nil {
		t.Fatal(err)
	}
	made, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), dir)
	if err != nil {
		t.Fatal(err)
	}
	out, err := made.AsYaml()
	for _, want := range []string{"vmi: {mode: report}", "name: vminetworkreports.weftnet.github.io", "SYS_PTRACE"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("the output lacks %q (error: %v)", want, err)
		}
	}
}
