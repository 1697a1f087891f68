// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package compat_test checks the two promises of CONTRIBUTING.md: the last release's names still exist, and the data
// that any release stored still opens whole.
package compat_test

import (
	"flag"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/binaries"
)

// releasedNames lists the names of the last release, one item per line.
const releasedNames = "test/compat/testdata/names.txt"

var record = flag.Bool("record", false, "replace "+releasedNames+" with today's names, for a release")

func TestReleasedSurface(t *testing.T) {
	bin := binaries.Weft(t)
	t.Chdir("../..")
	current := slices.Concat(sourceSurface(t), checkSurface(t), ruleSurface(), attributeSurface(t), commandSurface(t, bin), configSurface(t), metricSurface(t))

	released := strings.Split(strings.TrimSpace(read(t, releasedNames)), "\n")
	require.Empty(t, missing(released, current),
		"want each name of the last release; delete one from %s only if the changelog has its upgrade step, or if no page for users showed it", releasedNames)

	if *record {
		slices.Sort(current)
		require.NoError(t, os.WriteFile(releasedNames, []byte(strings.Join(slices.Compact(current), "\n")+"\n"), 0o644))
	}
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
