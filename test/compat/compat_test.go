// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package compat_test checks that nothing a release exposed has been removed or renamed.
//
// The files in testdata list the public names that each release added, one item per line. Never edit
// them. To record a new release, run: go test ./test/compat -record VERSION
package compat_test

import (
	"errors"
	"flag"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/binaries"
)

var record = flag.String("record", "", "record what no release has yet as testdata/`VERSION`.txt")

func TestReleasedSurface(t *testing.T) {
	bin := binaries.Weft(t)
	t.Chdir("../..")
	current := slices.Concat(sourceSurface(t), checkSurface(t), ruleSurface(), attributeSurface(t), commandSurface(t, bin), configSurface(t), metricSurface(t))
	releases, _ := filepath.Glob("test/compat/testdata/*.txt")
	if len(releases) == 0 {
		t.Fatal("no recorded release")
	}
	promised := map[string]bool{}
	for _, release := range releases {
		items := strings.Split(strings.TrimSpace(read(t, release)), "\n")
		for _, item := range missing(items, current) {
			t.Errorf("removed or changed since %s: %s", filepath.Base(release), item)
		}
		for _, item := range items {
			if promised[item] {
				t.Errorf("%s repeats an item of another release: %s", filepath.Base(release), item)
			}
			promised[item] = true
		}
	}
	if *record != "" {
		writeAdditions(t, *record, slices.DeleteFunc(current, func(item string) bool { return promised[item] }))
	}
}

// writeAdditions never replaces a file, and writes none for a release that adds nothing.
func writeAdditions(t *testing.T, version string, items []string) {
	t.Helper()
	if len(items) == 0 {
		return
	}
	slices.Sort(items)
	f, err := os.OpenFile("test/compat/testdata/"+version+".txt", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	must(t, err)
	_, err = f.WriteString(strings.Join(slices.Compact(items), "\n") + "\n")
	must(t, errors.Join(err, f.Close()))
}

// missing returns the released items that current lacks.
//
// A "struct" item lists a type's name and its JSON keys. While a type of that name exists, it must have
// them all. Otherwise, as for the nameless "json" items, any type with those keys will do, so that
// internal types can be moved, renamed and merged.
func missing(released, current []string) []string {
	structs := map[string][]string{}
	for _, item := range current {
		if words := strings.Fields(item); words[0] == "struct" {
			structs[words[1]] = append(structs[words[1]], words[2:]...)
		}
	}
	return slices.DeleteFunc(slices.Clone(released), func(item string) bool {
		words := strings.Fields(item)
		candidates := slices.Collect(maps.Values(structs))
		keys := words[1:]
		if words[0] == "struct" {
			keys = words[2:]
			if same, ok := structs[words[1]]; ok {
				candidates = [][]string{same}
			}
		} else if words[0] != "json" {
			return slices.Contains(current, item)
		}
		return slices.ContainsFunc(candidates, func(have []string) bool {
			return !slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(have, key) })
		})
	})
}

func TestMissingFindsRemovedItems(t *testing.T) {
	got := missing(
		[]string{
			"flag weft --old", "flag weft --kept", "json a b", "json a c",
			"struct grown a", "struct renamedKey a b", "struct moved c d", "struct deleted a d",
		},
		[]string{"flag weft --kept", "flag weft --older", "struct grown a b new", "struct renamedKey a e", "struct other c d"})
	if want := []string{"flag weft --old", "json a c", "struct renamedKey a b", "struct deleted a d"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
