// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/weftnet/weft/test/lab/build"
	"github.com/weftnet/weft/test/lab/vm"
)

// suite is a package whose tests run in the VM.
type suite struct {
	pkg      string
	old      bool   // also run on the older kernel
	binaries bool   // needs Weft's binaries and the CNI plugins
	reboot   string // name of a test that continues after a reboot
}

func suites() []suite {
	return []suite{
		{pkg: "internal/host/kernel", old: true},
		{pkg: "internal/agent/enforce"},
		{pkg: "internal/dra/provider/sriov"},
		{pkg: "internal/dra/provider/dummy"},
		{pkg: "internal/dra/handover"},
		{pkg: "internal/cli/bridgevlan", old: true, binaries: true},
		{pkg: "test/peers", binaries: true},
		{pkg: "test/machine", old: true, binaries: true, reboot: "TestReboot"},
	}
}

// choose returns the suites for the given packages, or all suites if there are none.
func choose(packages []string) []suite {
	if len(packages) == 0 {
		return suites()
	}
	var chosen []suite
	for _, pkg := range packages {
		s := suite{pkg: filepath.Clean(pkg)}
		if i := slices.IndexFunc(suites(), func(known suite) bool { return known.pkg == s.pkg }); i >= 0 {
			s = suites()[i]
		}
		s.old = true
		chosen = append(chosen, s)
	}
	return chosen
}

// round is one boot.
type round struct {
	kernel  vm.Kernel
	name    string // name of the results directory
	suites  []suite
	pattern string
}

// rounds plans the boots of a run. Booting the second kernel doubles as the reboot that some tests
// need. With a single kernel, those tests get an extra boot.
func rounds(chosen []suite, kernel, pattern string) []round {
	var all []round
	for _, k := range []vm.Kernel{vm.Current, vm.Old} {
		mine := slices.DeleteFunc(slices.Clone(chosen), func(s suite) bool { return k == vm.Old && !s.old })
		if (kernel == "both" || kernel == string(k)) && len(mine) > 0 {
			all = append(all, round{k, string(k), mine, pattern})
		}
	}
	if len(all) != 1 {
		return all
	}
	for _, s := range all[0].suites {
		if wanted, err := regexp.MatchString(pattern, s.reboot); s.reboot != "" && err == nil && wanted {
			k := all[0].kernel
			all = append(all, round{k, string(k) + "-again", []suite{s}, "^" + s.reboot + "$"})
		}
	}
	return all
}

// binariesPath is where package test/binaries finds prebuilt binaries, since the VM has no Go
// toolchain.
const binariesPath = "/binaries"

// buildBinaries builds the contents of binariesPath.
func (m machine) buildBinaries(ctx context.Context) error {
	plugins, err := build.Builder{Root: m.root, Progress: os.Stderr}.Plugins(ctx)
	if err != nil {
		return err
	}
	m.files[binariesPath+"/plugins"] = plugins.Dir
	for name, packages := range map[string][]string{
		"weft":     {"./cmd/weft-cni", "./cmd/weft-planner", "./cmd/weft-agent", "./cmd/weft"},
		"delegate": {"./test/delegate"},
	} {
		dir := filepath.Join(m.work, name)
		cmd := exec.CommandContext(ctx, "go", append([]string{
			"build", "-mod=readonly", "-buildvcs=false", "-trimpath", "-tags=grpcnotrace", "-ldflags=-s -w", "-o", dir + "/",
		}, packages...)...)
		cmd.Dir = m.root
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s for the VM: %w\n%s", name, err, out)
		}
		m.files[binariesPath+"/"+name] = dir
	}
	return nil
}
