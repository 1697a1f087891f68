// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"debug/elf"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// executable is a binary to place in the image's root.
type executable struct {
	path, name, arch string
}

// alias is a symlink to a binary.
type alias struct{ name, of string }

// split separates binary paths from NAME=BINARY aliases.
func split(args []string) (paths []string, aliases []alias) {
	for _, arg := range args {
		name, of, ok := strings.Cut(arg, "=")
		if ok && !strings.Contains(name, "/") {
			aliases = append(aliases, alias{name, of})
			continue
		}
		paths = append(paths, arg)
	}
	return paths, aliases
}

// check validates the aliases.
func check(aliases []alias, binaries []executable) error {
	var errs []error
	taken := map[string]bool{}
	for _, p := range binaries {
		taken[p.name] = true
	}
	for _, a := range aliases {
		if !slices.ContainsFunc(binaries, func(p executable) bool { return p.name == a.of }) {
			errs = append(errs, fmt.Errorf("alias %s=%s: the image has no program %s", a.name, a.of, a.of))
		}
		if a.name == "" || a.name == "." || a.name == ".." || taken[a.name] {
			errs = append(errs, fmt.Errorf("alias %s=%s: the name is taken or invalid", a.name, a.of))
		}
		taken[a.name] = true
	}
	return errors.Join(errs...)
}

// inspect validates the binaries and groups them by architecture, keeping their order.
func inspect(paths []string) (sets [][]executable, err error) {
	if len(paths) == 0 {
		return nil, errors.New("an image needs a program")
	}
	var errs []error
	for _, path := range paths {
		arch, err := staticArch(path)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		p := executable{path: path, name: filepath.Base(path), arch: arch}
		at := slices.IndexFunc(sets, func(set []executable) bool { return set[0].arch == arch })
		if at < 0 {
			sets = append(sets, []executable{p})
			continue
		}
		if i := slices.IndexFunc(sets[at], func(other executable) bool { return other.name == p.name }); i >= 0 {
			errs = append(errs, fmt.Errorf("%s and %s would both be /%s", sets[at][i].path, path, p.name))
		}
		sets[at] = append(sets[at], p)
	}
	return sets, errors.Join(append(errs, missing(sets)...)...)
}

// missing reports binaries that exist for only some architectures.
func missing(sets [][]executable) (errs []error) {
	for _, has := range sets {
		for _, p := range has {
			for _, other := range sets {
				if !slices.ContainsFunc(other, func(q executable) bool { return q.name == p.name }) {
					errs = append(errs, fmt.Errorf("%s is built for %s, and there is no %s for %s", p.path, p.arch, p.name, other[0].arch))
				}
			}
		}
	}
	return errs
}

// staticArch returns a binary's architecture, or an error if it is not statically linked.
func staticArch(path string) (arch string, err error) {
	f, err := elf.Open(path)
	if err != nil {
		return "", fmt.Errorf("read program %s: %w", path, err)
	}
	defer f.Close()
	return elfArch(path, f)
}

// elfArch is staticArch for an open file.
func elfArch(path string, f *elf.File) (arch string, err error) {
	if f.Type != elf.ET_EXEC && f.Type != elf.ET_DYN {
		return "", fmt.Errorf("%s is not an executable (ELF type %s)", path, f.Type)
	}
	for _, segment := range f.Progs {
		if segment.Type == elf.PT_INTERP {
			return "", fmt.Errorf("%s needs a dynamic loader, which the image does not have: build it with CGO_ENABLED=0", path)
		}
	}
	switch {
	case f.Machine == elf.EM_X86_64:
		return "amd64", nil
	case f.Machine == elf.EM_AARCH64:
		return "arm64", nil
	case f.Machine == elf.EM_RISCV && f.Class == elf.ELFCLASS64:
		return "riscv64", nil
	case f.Machine == elf.EM_PPC64 && f.Data == elf.ELFDATA2LSB:
		return "ppc64le", nil
	case f.Machine == elf.EM_S390 && f.Class == elf.ELFCLASS64:
		return "s390x", nil
	}
	return "", fmt.Errorf("%s is built for %s, an unsupported architecture", path, f.Machine)
}
