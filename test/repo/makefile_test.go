// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/binaries"
)

// dryRun returns the commands that make would run.
func dryRun(t *testing.T, args ...string) string {
	t.Helper()
	binaries.DependOnSources(t)
	cmd := exec.CommandContext(t.Context(), "make", append([]string{"--dry-run", "GO=go"}, args...)...)
	cmd.Env = append(os.Environ(), "MAKEFLAGS=", "PKGS=") // those of the make that runs this test
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("run %s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func TestProgramsArePrebuiltOnlyForAllTests(t *testing.T) {
	for args, want := range map[string]bool{"test": true, "test-system": true, "test PKGS=./internal/cni/plan": false} {
		commands := dryRun(t, strings.Fields(args)...)
		builds := strings.Contains(commands, "go build")
		passes := strings.Contains(commands, "WEFT_TEST_BINARIES='/")
		if builds != want || passes != want {
			t.Errorf("make %s builds programs: %t, passes them to the tests: %t, want %t:\n%s", args, builds, passes, want, commands)
		}
	}
}

// Go compiles a package again for each combination of these flags.
func TestTargetsShareTheBuildCache(t *testing.T) {
	compiling := regexp.MustCompile(`\bgo (build|run|test) .*`)
	for _, target := range []string{"build", "test", "generate"} {
		commands := compiling.FindAllString(dryRun(t, target), -1)
		if len(commands) == 0 {
			t.Errorf("make %s compiles nothing", target)
		}
		for _, command := range commands {
			if !strings.Contains(command, " -trimpath ") || !strings.Contains(command, " -tags=grpcnotrace ") {
				t.Errorf("make %s runs %q, want -trimpath and -tags=grpcnotrace", target, command)
			}
		}
	}
}
