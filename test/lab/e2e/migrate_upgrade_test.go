// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"strings"

	"github.com/weftnet/weft/test/manual"
)

// releaseWithoutPolicies is 0.3.0, whose agent ignores policy.enabled.
const releaseWithoutPolicies = "d12437372ca35ee73da8b68546e28c14489771b3"

const denyOnData = `
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: deny, annotations: {k8s.v1.cni.cncf.io/policy-for: data}}
spec: {podSelector: {}, policyTypes: [Ingress]}
`

// upgradeAfterMigration checks that the manual's upgrade replaces the image, that a pinned image is
// reported, and that the remedy works.
func (r *guideRig) upgradeAfterMigration() {
	const repository = "localhost/weft/weft"
	old, err := r.builder().Release(r.t.Context(), releaseWithoutPolicies)
	if err == nil {
		err = r.cp.LoadImage(r.t.Context(), old.Image)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.shell("ctr --namespace=k8s.io images tag --force " + repository + ":dev " + repository + ":next")
	r.shell("ctr --namespace=k8s.io images tag --force " + repository + ":" + old.Commit + " " + repository + ":0.3.0")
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

	// The operator is left out, because the API server cannot reach its webhook without kube-proxy.
	notes := upgrade(manual.Command(r.t, "operations/upgrade.md", "helm upgrade")+" --set image.tag=0.3.0,policy.enabled=true,operator.enabled=false", "0.3.0")
	has(r.t, notes, "image.tag is 0.3.0, but this chart is for version 0.4.2", "policy.enabled has no effect")
	r.pipe(denyOnData, "kubectl apply -f -")
	r.prints("weft doctor --cluster", "fault versions policy.enabled has no effect on "+r.node.Name+"…")
	r.wantConnected("client", "server")

	upgrade(manual.Command(r.t, "operations/upgrade.md", "helm upgrade weft $CHART -n kube-system --reset-then-reuse-values --wait --set image."), "next")
	r.wait("the policy to deny the connection", func() error {
		if r.sendTCP(r.get("client"), r.get("server"), r.address(r.get("server"), "net1", "10.94.0."), 1) == nil {
			return errors.New("it is still allowed")
		}
		return nil
	})
	r.wantHealthy(r.run("weft doctor --cluster"))

	r.chart = r.packageChart("0.4.3", "dev") // the tag does not stay pinned
	upgrade(manual.Command(r.t, "operations/upgrade.md", "helm upgrade"), "dev")
	r.run("kubectl delete multi-networkpolicies --all")
	r.remove("client", "server")
	r.wantOnly()
}
