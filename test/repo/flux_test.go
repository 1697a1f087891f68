// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"regexp"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/manual"
)

// fluxAction is the install or upgrade section of a HelmRelease. It has no field for remediation, so a
// strict parser refuses one.
type fluxAction struct {
	CRDs        string `json:"crds"`
	DisableWait bool   `json:"disableWait"`
	Strategy    struct {
		Name string `json:"name"`
	} `json:"strategy"`
}

// Flux must retry a failed release, and never uninstall it or roll it back: the first leaves Weft's conflist
// on the nodes, and the second cancels a withdrawal. helm-controller takes the strategy of the action that
// it tried last, and retries a failed install as an upgrade, so both actions need it.
func TestFluxRetriesAndNeverRemediates(t *testing.T) {
	release := manual.Code(t, "install.md", "kind: HelmRelease")
	want := fluxAction{CRDs: "Skip", DisableWait: true}
	want.Strategy.Name = "RetryOnFailure"
	for _, action := range []string{"install", "upgrade"} {
		section := regexp.MustCompile(`(?m)^  ` + action + `:\n((?:    .*\n)+)`).FindStringSubmatch(release)
		if section == nil {
			t.Fatalf("the HelmRelease in docs/install.md has no %s section", action)
		}
		var got fluxAction
		if err := yaml.UnmarshalStrict([]byte(section[1]), &got); err != nil || got != want {
			t.Errorf("spec.%s is %+v, want %+v: %v", action, got, want, err)
		}
	}
}
