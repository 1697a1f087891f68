// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package collect finds the licences of what Go binaries contain.
package collect

import (
	"bytes"
	"debug/buildinfo"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A Text is a licence or a notice.
type Text struct {
	Module, Version string // both empty for Weft's own; the module "go" is the standard library
	Name            string // of its file
	Data            []byte
}

// Licences returns the texts of the repository in root, of Go, and of every module that is linked into the binaries.
// binaries maps names to contents.
func Licences(root string, binaries map[string][]byte) ([]Text, error) {
	env, err := exec.Command("go", "env", "GOROOT", "GOMODCACHE").Output()
	if err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	goroot, cache, _ := strings.Cut(strings.TrimSpace(string(env)), "\n")

	dirs := map[string]string{"": root, "go": goroot} // by MODULE@VERSION
	upper := regexp.MustCompile(`[A-Z]`)
	for _, name := range slices.Sorted(maps.Keys(binaries)) {
		info, err := buildinfo.Read(bytes.NewReader(binaries[name]))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		for _, m := range append(info.Deps, &info.Main) {
			if id := m.Path + "@" + m.Version; m.Sum != "" { // Weft's own module has none
				dirs[id] = filepath.Join(cache, strings.ToLower(upper.ReplaceAllString(id, "!$0"))) // the module cache's escaping
			}
		}
	}

	var all []Text
	for _, id := range slices.Sorted(maps.Keys(dirs)) {
		texts, err := ofModule(id, dirs[id])
		if err != nil {
			return nil, err
		}
		all = append(all, texts...)
	}
	return all, nil
}

func ofModule(id, dir string) (texts []Text, _ error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	module, version, _ := strings.Cut(id, "@")
	licence := regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)`)
	for _, e := range entries {
		if !licence.MatchString(e.Name()) || e.IsDir() || filepath.Ext(e.Name()) == ".go" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		texts = append(texts, Text{Module: module, Version: version, Name: e.Name(), Data: data})
	}
	return texts, nil
}
