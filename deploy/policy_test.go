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

	admissionv1 "k8s.io/api/admissionregistration/v1"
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

// The two admission policies must agree on which pods name a network, or a copied pod is still refused.
func TestNetworkStatusIsStrippedWhereItWouldBeRefused(t *testing.T) {
	const strip, guard = "network-status/strip/policy.yaml", "network-status/add/policy.yaml"
	mutating := strict[admissionv1.MutatingAdmissionPolicy](t, strip, documents(t, strip)[0])
	binding := strict[admissionv1.MutatingAdmissionPolicyBinding](t, strip, documents(t, strip)[1])
	validating := strict[admissionv1.ValidatingAdmissionPolicy](t, guard, documents(t, guard)[0])
	if got, want := mutating.Spec.MatchConditions[0], validating.Spec.MatchConditions[0]; got != want || binding.Spec.PolicyName != mutating.Name {
		t.Errorf("got the condition %v and a binding of %s, want %v and %s", got, binding.Spec.PolicyName, want, mutating.Name)
	}
}
