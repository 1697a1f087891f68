// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import "fmt"

// isWeft reports whether the contender is the checkout or the previous release.
func (who column) isWeft() bool { return who == weft || who == previous }

// ratioToPrevious divides Weft's value by that of the previous release.
func (r row) ratioToPrevious() (_ float64, measured bool) {
	if paired, measured := r.Rounds.ratioTo(previous); measured {
		return paired.median, true
	}
	return r.Values[weft] / r.Values[previous], r.Values[previous] > 0
}

func (r row) hasPrevious() bool {
	_, measured := r.ratioToPrevious()
	return measured
}

// regressed reports whether the row is worse than the previous release by more than noise.
func (r row) regressed() bool {
	ratio, _ := r.ratioToPrevious()
	if r.Higher {
		ratio = 1 / ratio
	}
	return r.losesTo(previous) && ratio > noise
}

func (r row) previousRatioText() string {
	if paired, measured := r.Rounds.ratioTo(previous); measured {
		return paired.String()
	}
	ratio, _ := r.ratioToPrevious()
	return fmt.Sprintf("%.2f", ratio)
}

// releaseTable renders the rows that the previous release was measured in.
func releaseTable(rows []row) string {
	compared := where(rows, row.hasPrevious)
	if len(compared) == 0 {
		return ""
	}
	return markdown(compared, valueField(previous), field{"Ratio", "--:", row.previousRatioText})
}
