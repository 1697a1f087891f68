// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

// The API server accepts every manifest in examples/. TestKubeVirt in e2e applies the VirtualMachine.
func TestExamplesAreAccepted(t *testing.T) {
	crd, err := os.ReadFile("../../../deploy/policy/crd-multi-networkpolicies.yaml")
	if err != nil {
		t.Fatal(err)
	}
	lab.Apply(t, string(crd), "--server-side")
	lab.InstallCRDs(t) // waits for all of them
	files, err := filepath.Glob("../../../examples/*/*.yaml")
	if err != nil || len(files) < 20 {
		t.Fatalf("found the examples %q, want at least 20: %v", files, err)
	}
	namespace := lab.Namespace(t)
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		objects := slices.DeleteFunc(strings.Split(string(text), "\n---\n"), func(object string) bool {
			return strings.HasPrefix(object, "apiVersion: kubevirt.io/")
		})
		manifest := regexp.MustCompile(`(?m)^  namespace: .*`).ReplaceAllString(strings.Join(objects, "\n---\n"), "")
		if _, err := lab.Cluster(t).Kubectl(t.Context(), manifest, "apply", "--dry-run=server", "--namespace="+namespace, "--filename=-"); err != nil {
			t.Errorf("the API server refuses %s: %v", file, err)
		}
	}
}
