// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cached_test

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestOnlyMigrationTargetIsQuiet(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(nad("lan"))
	s.Apply(pod("source", "u", "lan"))
	s.Apply(strings.Replace(pod("target", "u2", "lan"), "annotations:", "labels: {"+facts.MigrationLabel+": job}, annotations:", 1))
	s.Apply(strings.Replace(pod("arrived", "u3", "lan"), "annotations: {", "labels: {"+facts.MigrationLabel+": job}, annotations: {"+facts.MigratedAnnotation+": now, ", 1))
	r := start(t, s).ready()
	for name, uid := range map[string]string{"source": "u", "target": "u2", "arrived": "u3"} {
		if res, want := r.plan(name, uid), name == "target"; res.Plan == nil || res.Plan.Attachments[1].Quiet != want {
			t.Errorf("%s: got %+v, %+v; want Quiet to be %t", name, res.Plan, res.Error, want)
		}
	}
}
