// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package metricsdoc compares the reference page of the metrics with a registry.
//
// test/compat records the page's rows for each release, so a changed label fails one of the two.
package metricsdoc

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
)

// Rows returns the metrics in the page's tables as "name{labels} type", with the labels sorted.
func Rows(page string) (rows []string) {
	for _, m := range regexp.MustCompile("(?m)^\\| `(weft_\\w+)(?:\\{(.*?)\\})?` \\| (\\w+) ").FindAllStringSubmatch(page, -1) {
		rows = append(rows, row(m[1], strings.Split(m[2], ","), m[3]))
	}
	return rows
}

func row(name string, labels []string, kind string) string {
	return name + "{" + strings.Join(slices.Sorted(slices.Values(labels)), ",") + "} " + strings.ToLower(kind)
}

// Check requires that the page lists exactly the registry's metrics for the operator or the agent.
// It must be called from a package at the depth of internal/agent/metrics.
func Check(t *testing.T, registry prometheus.Gatherer, operator bool) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var served []string
	for _, family := range families {
		var labels []string
		for _, label := range family.GetMetric()[0].GetLabel() {
			labels = append(labels, label.GetName())
		}
		if strings.HasPrefix(family.GetName(), "weft_") {
			served = append(served, row(family.GetName(), labels, family.GetType().String()))
		}
	}
	documented := slices.DeleteFunc(Rows(string(page)), func(row string) bool {
		return strings.HasPrefix(row, "weft_operator_") != operator
	})
	slices.Sort(served)
	slices.Sort(documented)
	if diff := cmp.Diff(served, documented); diff != "" {
		t.Errorf("docs/reference/metrics.md (-served +documented):\n%s", diff)
	}
}
