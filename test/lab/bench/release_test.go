// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRowRegressesOnlyBeyondNoise(t *testing.T) {
	against := func(now, before float64) row { return row{Values: map[column]float64{weft: now, previous: before}} }
	inRounds := func(now ...float64) row {
		return row{}.withRounds(rounds{weft: now, previous: {100, 100, 100, 100, 100}})
	}

	for name, c := range map[string]struct {
		row       row
		regressed bool
	}{
		"6% slower":             {against(106, 100), true},
		"4% slower":             {against(104, 100), false},
		"faster":                {against(50, 100), false},
		"more than none":        {against(1, 0), true},
		"a lower rate":          {against(90, 100).higherIsBetter(), true},
		"a slightly lower rate": {against(97, 100).higherIsBetter(), false},
		"a higher rate":         {against(120, 100).higherIsBetter(), false},
		"not compared":          {weftRow("", "", 100), false},
		"slower in each round":  {inRounds(107, 108, 109, 110, 111), true},
		"a tie":                 {inRounds(95, 108, 109, 110, 111), false},
	} {
		assert.Equal(t, c.regressed, c.row.regressed(), name)
	}
}

func TestPageComparesWithThePreviousRelease(t *testing.T) {
	dir := t.TempDir()
	slower := row{Name: "<slower>", Unit: "ms", Values: map[column]float64{weft: 11, previous: 10}}
	r := report{Parts: map[string]results{"single": {Rows: []row{slower, weftRow("<alone>", "ms", 1)}}}}
	require.NoError(t, r.save(dir))

	page, err := os.ReadFile(filepath.Join(dir, "performance.md"))
	require.NoError(t, err)
	assert.Contains(t, string(page), "- <slower> (target: at most 5% worse than the previous release)\n")
	assert.Contains(t, string(page), "|---|--:|--:|\n| <slower> | 10 ms | 1.10 |\n\n")
}
