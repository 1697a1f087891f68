// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import "slices"

// noDifference replaces the ratio of a row whose rounds overlap. build/generate looks for these words.
const noDifference = "no difference measured"

// spread is the range of one contender's rounds.
type spread struct {
	Min float64 `json:"min"`
	Max float64 `json:"max"`
}

// withRounds adds each contender's range. It is for rows with a few long rounds, because the extremes of many short
// calls would always overlap.
func (r row) withRounds(rounds map[column][]float64) row {
	r.Rounds = map[column]spread{}
	for who, all := range rounds {
		r.Rounds[who] = spread{slices.Min(all), slices.Max(all)}
	}
	return r
}

// overlaps reports whether the rounds do not tell Weft and another contender apart.
func (r row) overlaps(who column) bool {
	own := r.Rounds[weft]
	other, measured := r.Rounds[who]
	return measured && own.Min <= other.Max && other.Min <= own.Max
}
