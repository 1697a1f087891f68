// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRowWithRoundsComparesWithinEachRound(t *testing.T) {
	varying := []float64{10, 50, 20, 40, 30}
	for name, c := range map[string]struct {
		weft, thick           []float64
		wantRatio, wantResult string
	}{
		"a steady gain counts although the ranges overlap": {
			weft: []float64{8, 45, 17, 34, 27}, thick: varying,
			wantRatio: "0.85 (0.80 to 0.90)",
		},
		"so does a steady loss": {
			weft: []float64{11, 60, 26, 48, 33}, thick: varying,
			wantRatio: "1.20 (1.10 to 1.30)", wantResult: "**missed**, **Thick Multus wins**",
		},
		"an interval that includes 1 is a tie": {
			weft: []float64{9, 60, 26, 48, 33}, thick: varying,
			wantRatio: "1.20 (0.90 to 1.30), a tie",
		},
		"eleven rounds leave out two outliers on each side": {
			weft: []float64{1, 2, 7, 8, 8, 8, 8, 8, 9, 20, 30}, thick: slices.Repeat([]float64{10}, 11),
			wantRatio: "0.80 (0.70 to 0.90)",
		},
		"three rounds give no interval": {
			weft: []float64{20, 100, 40}, thick: varying[:3],
			wantRatio: "2.00 (too few rounds)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRow("start", "s").withRounds(rounds{weft: c.weft, thick: c.thick})

			assert.Equal(t, c.wantRatio, r.ratioText(r.rival()), "ratio")
			assert.Equal(t, c.wantResult, r.result(), "result")
		})
	}
}

func TestTargetAppliesToTheMedianOfTheRatios(t *testing.T) {
	// The median of the ratios is 0.5, and the ratio of the medians 0.67.
	r := newRow("start", "s").withRounds(rounds{weft: {5, 10, 27, 20, 25}, thick: {10, 20, 30, 40, 50}})

	assert.Equal(t, "met", r.ratioLimit(0.6).result())
	assert.Equal(t, "**missed**", r.ratioLimit(0.45).result())
}
