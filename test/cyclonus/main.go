// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command cyclonus prints a sample of the cases of github.com/mattfenwick/cyclonus as JSON, with the verdicts of
// its NetworkPolicy engine. The lab's TestPolicy sends real packets for them.
//
// The test of this package compares Weft's compiler with that engine on all cases.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/mattfenwick/cyclonus/pkg/generator"
	networkingv1 "k8s.io/api/networking/v1"
)

// every is the distance between the sampled cases.
const every = 11

type sampleCase struct {
	Name     string
	Policies []*networkingv1.NetworkPolicy
	Probes   []probe
}

func main() {
	sample := struct {
		*cluster
		Cases []sampleCase
	}{cluster: newCluster()}
	for i, test := range cases() {
		actions := test.Steps[0].Actions
		if i%every != 0 || slices.ContainsFunc(actions, func(a *generator.Action) bool { return a.CreatePolicy == nil }) {
			continue
		}
		c := newCluster()
		for _, a := range actions {
			c.apply(a)
		}
		// The nodes' kernel may lack SCTP.
		probes := slices.DeleteFunc(c.probes(), func(p probe) bool { return p.Protocol == "sctp" })
		sample.Cases = append(sample.Cases, sampleCase{test.Description, c.multiPolicies(), probes})
	}
	if err := json.NewEncoder(os.Stdout).Encode(sample); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
