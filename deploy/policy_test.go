// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package deploy

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"regexp"
	"testing"
)

// Kustomize's namespace field does not reach into CEL, so a policy that names the default namespace
// would stop matching the agent.
func TestPoliciesArePortable(t *testing.T) {
	policies := 0
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".yaml" {
			return err
		}
		for doc := range bytes.SplitSeq(read(t, name), []byte("\n---\n")) {
			if !bytes.Contains(doc, []byte("\nkind: ValidatingAdmissionPolicy\n")) {
				continue
			}
			if policies++; bytes.Contains(doc, []byte("kube-system")) {
				t.Errorf("a policy in %s names kube-system; want it to match the service account in any namespace", name)
			}
			if newer := regexp.MustCompile(`\.transform(Map|List)|\.(all|exists|existsOne)\(\w+, \w+,`).Find(doc); newer != nil {
				t.Errorf("a policy in %s uses %s; comprehensions with two variables need Kubernetes 1.33", name, newer)
			}
		}
		return nil
	})
	if err != nil || policies == 0 {
		t.Errorf("found %d policies, error %v; want some", policies, err)
	}
}
