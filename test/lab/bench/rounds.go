// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"math"

	"golang.org/x/perf/benchmath"
)

// confidence is the lowest level of a published interval. It needs five rounds.
const confidence = 0.9

// rounds holds each contender's figures, in the order of the rounds.
type rounds map[column][]float64

// withRounds sets the row's values to the medians of the rounds, and keeps the rounds for its ratio.
func (r row) withRounds(all rounds) row {
	r.Rounds = all
	r.Values = map[column]float64{}
	for who, figures := range all {
		r.Values[who] = median(figures)
	}
	return r
}

// pairedRatio is the median of the ratios within each round, with its confidence interval.
// The interval is infinite if there are too few rounds.
type pairedRatio struct{ median, low, high float64 }

// ratioTo compares Weft with another contender. They take turns, so a slow period of the host affects both.
func (all rounds) ratioTo(who column) (_ pairedRatio, measured bool) {
	if len(all[who]) == 0 {
		return pairedRatio{}, false
	}

	var ratios []float64
	for round, other := range all[who] {
		ratios = append(ratios, all[weft][round]/other)
	}

	sample := benchmath.NewSample(ratios, &benchmath.DefaultThresholds)
	summary := benchmath.AssumeNothing.Summary(sample, confidence)
	return pairedRatio{median: summary.Center, low: summary.Lo, high: summary.Hi}, true
}

func (p pairedRatio) isTie() bool { return p.low <= 1 && 1 <= p.high }

func (p pairedRatio) String() string {
	if math.IsInf(p.high-p.low, 0) {
		return fmt.Sprintf("%.2f (too few rounds)", p.median)
	}

	text := fmt.Sprintf("%.2f (%.2f to %.2f)", p.median, p.low, p.high)
	if p.isTie() {
		return text + ", a tie"
	}
	return text
}
