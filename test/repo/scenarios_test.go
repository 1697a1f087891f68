// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// labRun is a go test of the lab's scenarios.
type labRun struct {
	twoNodes  bool
	run, skip *regexp.Regexp
}

func (r labRun) has(scenario string) bool {
	return r.run.MatchString(scenario) && !r.skip.MatchString(scenario)
}

// labRuns returns what a script's calls of make would run.
func labRuns(t *testing.T, script string) (all []labRun) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", `make() { command make -n -o images "$@"; }; `+script)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("list the lab's runs: %v: %s", err, out)
	}
	for _, m := range regexp.MustCompile(`(.*) -run '(.*)' -skip '(.*)' \./e2e`).FindAllStringSubmatch(string(out), -1) {
		all = append(all, labRun{strings.Contains(m[1], "NODES=2"), regexp.MustCompile(m[2]), regexp.MustCompile(m[3])})
	}
	return all
}

func TestEveryScenarioRunsWhereItsNeedsAreMet(t *testing.T) {
	quick := labRuns(t, "make e2e-node")[0]
	full := map[string][]labRun{
		"make e2e-full": labRuns(t, "make e2e-full"),
		".ci/full":      labRuns(t, `eval "$(grep -Eo '^(changes|failover|guides)=.*|make e2e-full-[^;]*' .ci/full)"`),
	}

	scenarios := 0
	for path, text := range sources(t, "_test.go") {
		if !below(path, "test/lab/e2e") {
			continue
		}
		calls := strings.Count(text, "\tneeds(")
		for _, m := range regexp.MustCompile(`(?m)^func (Test\w+)\(t \*testing.T\) .*\n(\tneeds\(.*)?`).FindAllStringSubmatch(text, -1) {
			name, needs := m[1], m[2]
			scenarios++
			calls -= min(len(needs), 1)
			suits := func(r labRun) bool { return r.has(name) && r.twoNodes == strings.Contains(needs, "twoNodes") }
			for command, runs := range full {
				if !slices.ContainsFunc(runs, suits) {
					t.Errorf("%s does not run %s with the nodes that it needs", command, name)
				}
			}
			if want := needs == "" || needs == "\tneeds(t, anyNodes)"; quick.has(name) != want {
				t.Errorf("make e2e-node runs %s: %t, want %t", name, !want, want)
			}
		}
		if calls != 0 {
			t.Errorf("%s: needs must be the first line of a scenario, or the Makefile does not see it", path)
		}
	}

	if scenarios == 0 {
		t.Error("found no scenario")
	}
}

// CI does not read the lab's skips, so each must have a reason that installing a program would not remove.
func TestLabSkipsNoMissingProgram(t *testing.T) {
	accepted := regexp.MustCompile(`needs root|kernel|cannot (create namespaces|mount)|needs NODES=|Kubernetes version|containerd 1\.7|run make e2e-full`)
	for path, text := range sources(t, ".go") {
		if !below(path, "test/lab") {
			continue
		}
		for _, call := range regexp.MustCompile(`\.Skip(f|Now)?\(.*`).FindAllString(text, -1) {
			if !accepted.MatchString(call) {
				t.Errorf("%s: %s would pass in CI; use binaries.SkipMissing for a missing program", path, call)
			}
		}
	}
}
