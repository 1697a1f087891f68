// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

// isWeft reports whether the contender is the checkout or the previous release.
func (who column) isWeft() bool { return who == weft || who == previous }

func (r row) hasPrevious() bool {
	_, measured := r.ratioTo(previous)
	return measured
}

// regressed reports whether the row is worse than the previous release by more than noise.
func (r row) regressed() bool {
	ratio, _ := r.ratioTo(previous)
	if r.Higher {
		ratio = 1 / ratio
	}
	return r.losesTo(previous) && ratio > noise
}

// releaseTable renders the rows that the previous release was measured in.
func releaseTable(rows []row) string {
	compared := where(rows, row.hasPrevious)
	if len(compared) == 0 {
		return ""
	}

	ratio := field{"Ratio", "--:", func(r row) string { return r.ratioText(previous) }}
	return markdown(compared, valueField(previous), ratio)
}
