// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/manual"
)

// A shell function stands in for gh.
func TestOnlyACandidateIsAPrerelease(t *testing.T) {
	type step struct{ Name, Run string }
	var workflow struct {
		Jobs struct{ Publish struct{ Steps []step } }
	}
	require.NoError(t, yaml.Unmarshal([]byte(text(t, "../../.github/workflows/release.yml")), &workflow))
	steps := workflow.Jobs.Publish.Steps
	i := slices.IndexFunc(steps, func(s step) bool { return s.Name == "Publish the release" })
	require.NotEqual(t, -1, i, "the index of the step")

	for version, want := range map[string]string{"1.0.0-rc.1": "--prerelease=true", "1.0.0": "--prerelease=false"} {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", `gh() { echo "$@"; }; `+steps[i].Run)
		cmd.Env = []string{"RELEASE=" + version, "GITHUB_REF_NAME=v" + version}
		out, err := cmd.Output()

		require.NoError(t, err)
		assert.Contains(t, strings.Fields(string(out)), want, version)
	}
}

// Renovate finds the changelog of an OCI chart through its sources.
func TestChartNamesTheRepositoryOfTheREADME(t *testing.T) {
	var chart struct{ Sources []string }
	require.NoError(t, yaml.Unmarshal([]byte(text(t, chartDir+"/Chart.yaml")), &chart))

	require.Len(t, chart.Sources, 1)
	assert.Contains(t, text(t, "../../README.md"), "git clone "+chart.Sources[0]+" weft && cd weft")
}

// The step must leave its own page alone, because a long address there would not fit the site.
func TestAnotherAddressReplacesEveryLink(t *testing.T) {
	dir := t.TempDir()
	shell(t, "../..", `git ls-files -z | tar --null -T - -cf - | tar -xf - -C "$COPY"`, "COPY="+dir)
	shell(t, dir, "git init -q; git add .")
	step := manual.Code(t, "development/releasing.md", "OWNER/NAME")

	withOldAddress := shell(t, dir, step+"git grep -l $OLD")

	assert.Equal(t, "docs/development/releasing.md", withOldAddress)
}
