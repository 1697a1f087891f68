// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"os"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// inLab puts the lab's registry into text from the manual.
func inLab(text string) string { return strings.ReplaceAll(text, "registry.example", lab.Registry) }

// follow runs all commands of a section.
func (term *terminal) follow(section manual.Part) {
	term.t.Helper()
	for _, block := range section.Blocks {
		term.t.Log(term.run(inLab(block.Text)))
	}
}

// releaseStep returns the script of a step of the release workflow, for a version in the lab's registry.
func releaseStep(t *testing.T, name, version string) string {
	t.Helper()
	content, err := os.ReadFile(".github/workflows/release.yml")
	check(t, err)
	var workflow struct {
		Jobs map[string]struct{ Steps []struct{ Name, Run string } }
	}
	check(t, yaml.Unmarshal(content, &workflow))
	for _, step := range workflow.Jobs["publish"].Steps {
		if step.Name == name {
			return "export REGISTRY=" + lab.Registry + " RELEASE=" + version + "\n" + step.Run
		}
	}
	t.Fatalf("the release workflow has no step %q", name)
	return ""
}
