// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package binaries builds Weft's commands, the reference CNI plugins and the recording delegate for
// black-box tests.
//
// Test processes share the results in .cache/test under a file lock, because linking takes longer than
// most tests. The lab VM has no Go, so it provides prebuilt binaries through givenEnv.
package binaries

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// group is a set of programs that one module builds.
type group struct {
	name    string // of its directory below givenEnv
	module  string
	pattern string // matches the packages of all its programs
}

// Weft returns a directory with the named commands of cmd/, or with all if none is named. A test must also
// name those that it starts indirectly, as weft-cni starts weft-planner.
func Weft(tb testing.TB, programs ...string) string {
	tb.Helper()
	return built(tb, group{"weft", ".", "./cmd/..."}, programs...)
}

// Plugins returns a directory with the named standard CNI plugins, or with all if none is named.
func Plugins(tb testing.TB, programs ...string) string {
	tb.Helper()
	return built(tb, group{"plugins", "build/plugins", "tool"}, programs...)
}

// Delegate returns a fresh directory with the recording delegate (test/delegate)
// under each of names.
func Delegate(tb testing.TB, names ...string) string {
	tb.Helper()
	source := filepath.Join(built(tb, group{"delegate", ".", "./test/delegate"}), "delegate")
	dir := tb.TempDir()
	for _, name := range names {
		target := filepath.Join(dir, name)
		if os.Link(source, target) == nil {
			continue
		}
		// Another file system: copied instead.
		if err := copyFile(source, target); err != nil {
			tb.Fatalf("copy delegate: %v", err)
		}
	}
	return dir
}

// done maps each directory that this process has built to its build error.
var done sync.Map

// givenEnv names a directory of directories of binaries that were built for this run.
const givenEnv = "WEFT_TEST_BINARIES"

func built(tb testing.TB, g group, programs ...string) string {
	tb.Helper()
	DependOnSources(tb)
	if given := os.Getenv(givenEnv); given != "" {
		dir := filepath.Join(given, g.name)
		if _, err := os.Stat(dir); err != nil {
			tb.Fatalf("%s has no %s: %v", givenEnv, g.name, err)
		}
		return dir
	}
	root, err := root()
	if err != nil {
		tb.Fatal(err)
	}
	// Each selection has its own directory, so that a test never runs an old build of a program that it did not name.
	name := strings.Join(append([]string{g.name}, programs...), "+")
	dir := filepath.Join(root, ".cache", "test", name)
	once, _ := done.LoadOrStore(name, sync.OnceValue(func() error {
		return build(dir, filepath.Join(root, g.module), g.pattern, programs)
	}))
	if err := once.(func() error)(); err != nil {
		tb.Fatalf("build %s: %v", name, err)
	}
	return dir
}

// root is the repository: the nearest directory above the test's own (where go test
// runs it) that holds this very file.
func root() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for up := dir; ; up = filepath.Dir(up) {
		if _, err := os.Stat(filepath.Join(up, "test", "binaries", "binaries.go")); err == nil {
			return up, nil
		}
		if up == filepath.Dir(up) {
			return "", fmt.Errorf("find repository above %s: no test/binaries", dir)
		}
	}
}

func build(dir, module, pattern string, programs []string) error {
	packages, err := packagesOf(module, pattern, programs)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	lock, err := os.OpenFile(dir+".lock", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	flags := []string{"build", "-ldflags=-s -w", "-o", dir + string(filepath.Separator)}
	_, err = runGo(module, append(flags, packages...)...)
	return err
}

// packagesOf returns the packages of the named programs among those that match pattern, or else the pattern.
func packagesOf(module, pattern string, programs []string) ([]string, error) {
	if len(programs) == 0 {
		return []string{pattern}, nil
	}
	out, err := runGo(module, "list", "-find", pattern)
	if err != nil {
		return nil, err
	}
	all := strings.Fields(out)
	var packages []string
	for _, program := range programs {
		i := slices.IndexFunc(all, func(pkg string) bool { return strings.HasSuffix(pkg, "/"+program) })
		if i < 0 {
			return nil, fmt.Errorf("%s is none of %q", program, all)
		}
		packages = append(packages, all[i])
	}
	return packages, nil
}

// runGo runs the go command with the Makefile's flags, so that both share the build cache.
func runGo(module string, args ...string) (string, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = module
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off", "GOFLAGS=-mod=readonly -buildvcs=false -trimpath -tags=grpcnotrace")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(out), nil
}

func copyFile(source, target string) error {
	in, err := os.Open(source)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(target, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		return err
	}
	return out.Close()
}
