// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

// need is what a scenario requires beyond one node made of namespaces and about a minute.
type need string

// Only make e2e-full runs a scenario with one of the first three.
const (
	muchTime need = "muchTime"
	twoNodes need = "twoNodes"
	vmNode   need = "vmNode"
	anyNodes need = "anyNodes" // it runs with one node, and again with two
)

// stated holds the needs of each scenario. Scenarios do not run in parallel.
var stated = map[string][]need{}

// needs must be a scenario's first statement, from which the Makefile reads which targets run it.
func needs(t *testing.T, all ...need) {
	t.Helper()
	stated[t.Name()] = all
	if slices.Contains(all, twoNodes) && len(lab.Cluster(t).Nodes()) < 2 {
		t.Skip("needs NODES=2")
	}
}

// uses is for helpers. It fails a scenario that has not stated a need, and would thus run in the wrong targets.
func uses(t *testing.T, n need) {
	t.Helper()
	if scenario, _, _ := strings.Cut(t.Name(), "/"); !slices.Contains(stated[scenario], n) {
		t.Fatalf("%s must start with needs(t, %s)", scenario, n)
	}
}
