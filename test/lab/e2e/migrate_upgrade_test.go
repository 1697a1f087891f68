// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"strings"

	"github.com/weftnet/weft/test/lab/build"
	"github.com/weftnet/weft/test/manual"
)

// upgradeAfterMigration checks that the manual's upgrade replaces the image, that a pinned image is
// reported, and that the remedy works.
func (r *guideRig) upgradeAfterMigration() {
	const repository = "localhost/weft/weft"
	old, err := r.builder().Release(r.t.Context(), build.PreviousRelease)
	if err == nil {
		err = r.cp.LoadImage(r.t.Context(), old.Image)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.shell("ctr --namespace=k8s.io images tag --force " + repository + ":dev " + repository + ":next")
	r.shell("ctr --namespace=k8s.io images tag --force " + repository + ":" + old.Commit + " " + repository + ":pinned")
	upgrade := func(command, wantTag string) string {
		r.t.Helper()
		notes := r.asReader(command)
		r.wait("the rollout", r.rolledOut)
		if pod, err := r.agentPod(); err != nil || pod.Spec.Containers[0].Image != repository+":"+wantTag {
			r.t.Fatalf("the agent does not run the tag %s (error: %v)", wantTag, err)
		}
		return notes
	}
	r.startAttachedBy(weftRecords, "client", "server")

	r.chart = r.packageChart("0.4.2", "next")
	r.asReader(manual.Command(r.t, "operations/upgrade.md", "helm show crds"))
	if notes := upgrade(manual.Command(r.t, "operations/upgrade.md", "helm upgrade"), "next"); strings.Contains(notes, "Warning") {
		r.t.Errorf("want no warning in:\n%s", notes)
	}
	r.wantConnected("client", "server")

	notes := upgrade(manual.Command(r.t, "operations/upgrade.md", "helm upgrade")+" --set image.tag=pinned", "pinned")
	has(r.t, notes, "image.tag is pinned, but this chart is for version 0.4.2")
	r.wantConnected("client", "server")

	upgrade(manual.Command(r.t, "operations/upgrade.md", "helm upgrade weft $CHART -n kube-system --reset-then-reuse-values --wait --set image."), "next")
	r.wantConnected("client", "server")
	r.wantHealthy(r.run("weft doctor --cluster"))

	r.chart = r.packageChart("0.4.3", "dev") // the tag does not stay pinned
	upgrade(manual.Command(r.t, "operations/upgrade.md", "helm upgrade"), "dev")
	r.remove("client", "server")
	r.wantOnly()
}
