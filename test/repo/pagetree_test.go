// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/manual"
)

// The site highlights only fenced blocks.
func TestYAMLIsFenced(t *testing.T) {
	yaml := regexp.MustCompile(`^(#.*\n)*(- )?[a-z][\w./-]*:\s`)
	for _, page := range manual.Pages(t) {
		for _, block := range page.Blocks {
			if block.Language == "" && yaml.MatchString(block.Text) {
				t.Errorf("%s has YAML without a yaml fence:\n%s", page.Name, block.Text)
			}
		}
	}
}

func TestPlatformPagesAreFoundAndComplete(t *testing.T) {
	install, index := manual.Page(t, "install.md").Text, manual.Page(t, "platforms/README.md").Text
	for _, name := range []string{"cilium.md", "calico.md", "flannel.md", "k3s.md", "talos.md", "clouds.md"} {
		if !strings.Contains(install, "](platforms/"+name+")") {
			t.Errorf("install.md does not link to %s", name)
		}
		if !strings.Contains(index, "]("+name+"#pod-cidr)") {
			t.Errorf("platforms/README.md does not link to the pod CIDR in %s", name)
		}
		manual.Section(t, "platforms/"+name, "Pod CIDR") // fails without a command
	}
}

func TestQuestionsAreOnlyLinks(t *testing.T) {
	_, list, _ := strings.Cut(manual.Page(t, "questions.md").Text, "\n## ")
	question := regexp.MustCompile(`(?m)^- \[.+\?]\(\S+\)$`)
	if !question.MatchString(list) {
		t.Error("found no questions")
	}
	for _, line := range strings.Split(list, "\n")[1:] {
		if line != "" && !strings.HasPrefix(line, "## ") && !question.MatchString(line) {
			t.Errorf("want a question that links to its answer, got %q", line)
		}
	}
}
