// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/rule"
)

func annotatedPod(key string) string {
	return "{apiVersion: v1, kind: Pod, metadata: {name: p, annotations: {" + key + ": 'true'}}}"
}

func TestATypoInAnyAnnotationIsNamed(t *testing.T) {
	check := func(manifest, want string) {
		t.Helper()
		got := findings(t, manifest)
		require.Len(t, got, 1, manifest)
		assert.Equal(t, rule.UnknownKey, got[0].Rule, manifest)
		assert.Regexp(t, regexp.QuoteMeta("did you mean "+want+"?")+"$", got[0].Text)
	}
	typo := func(key string) string { return key[:len(key)-3] + key[len(key)-2:] }
	check(annotatedPod("weftnet.github.io/probe-adresses"), "weftnet.github.io/probe-addresses")
	for _, key := range facts.PodAnnotations() {
		check(annotatedPod(typo(key)), key)
	}
	for _, key := range slices.Concat(facts.NADAnnotations(), facts.OperatorAnnotations()) {
		check(replaced(nadDoc("lan", `"type":"ptp"`), "{name: lan}", "{name: lan, annotations: {"+typo(key)+": x}}"), key)
	}
}

// doctor --cluster lints the probe pods of a check that is running.
func TestAProbePodHasNoTypo(t *testing.T) {
	for _, key := range []string{facts.ProbeAnnotation, "weftnet.github.io/probe-targets"} {
		if got := findings(t, annotatedPod(key)); len(got) > 0 {
			t.Errorf("%s: got %q, want nothing", key, got)
		}
	}
}
