// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// The scenarios of this file migrate a cluster whose agents are ready, but attach no pods.

// TestMigrationAfterRollback migrates, rolls back without helm uninstall, and migrates again.
func TestMigrationAfterRollback(t *testing.T) {
	needs(t, twoNodes)
	withEachMultus(t, func(r *guideRig) {
		r.startAttachedBy(multusDir, "peer")
		r.readSteps()
		r.switchToWeft()
		r.attaches(weftRecords, "peer", r.nodes()...)

		r.follow("restore")
		r.follow("withdraw")
		r.waitForWithdrawal()
		r.refusesToRemoveMultus("Weft is being removed") // with the steps of the first attempt

		r.migrateIdleWeft("Weft is being removed")

		r.remove("peer")
		r.wantOnly()
	})
}

// TestMigrationFromClaimsOnly starts from the installation that replaces only Cilium's network driver.
func TestMigrationFromClaimsOnly(t *testing.T) {
	needs(t, twoNodes)
	r := newGuideRig(t, thickMultus)
	r.startAttachedBy(multusDir, "peer")
	r.asReader(manual.Command(t, "migrate/cilium.md", "helm install"))
	lab.Apply(t, fmt.Sprintf(nodeConfig, r.node.Name, false))
	t.Cleanup(func() {
		_, err := r.sh.Run(r.ctx(), "kubectl delete --ignore-not-found ndnc/"+r.node.Name)
		assert.NoError(t, err)
	})
	r.offers(1)

	r.migrateIdleWeft("agent.config.cni.enabled is false")

	// The steps have kept the driver on: only a running one deletes its slice.
	r.offers(1)
	r.run("kubectl delete ndnc/" + r.node.Name)
	r.offers(0)

	// This also deletes the operator, whose pods Multus attached.
	r.asReader(manual.Command(t, "migrate/cilium.md", "networkDriver.enabled=false"))
	r.remove("peer")
	r.wantOnly()
}

// migrateIdleWeft pastes step 3 too early, and then follows the steps that doctor prints now. After each step,
// new pods must reach the pod "peer".
func (r *guideRig) migrateIdleWeft(whyIdle string) {
	r.t.Helper()
	r.readSteps()
	r.refusesToRemoveMultus(whyIdle)
	r.follow("values")
	r.attaches(multusDir, "peer", r.nodes()...)

	r.follow("select")
	r.attachesDuringSwitch("peer")

	r.waitForNodeCheck()
	r.attaches(weftRecords, "peer", r.nodes()...)

	r.follow("finish")
	r.run("kubectl -n kube-system wait --for=delete pods -l app=multus --timeout=2m")
	r.attaches(weftRecords, "peer", r.nodes()...)
	r.wantIsolation()
}

// refusesToRemoveMultus pastes step 3 alone. It must stop for the given reason, although doctor --cluster passes.
func (r *guideRig) refusesToRemoveMultus(why string) {
	r.t.Helper()
	r.run("kubectl -n kube-system rollout status daemonset/weft-agent")
	r.wait("doctor --cluster to pass", func() error {
		_, err := r.attempt("weft doctor --cluster")
		return err
	})

	out, err := r.attempt(r.steps["finish"])

	require.Error(r.t, err, "step 3 must stop while Weft attaches no pods:\n%s", out)
	assert.Regexp(r.t, "fault +take-over .*"+why, out)
	r.run("kubectl -n kube-system get daemonset kube-multus-ds")
	r.step("step 3 has refused:\n%s", out)
}

// attachesDuringSwitch is like attaches, for the time in which either Multus or Weft may have a node.
func (r *guideRig) attachesDuringSwitch(peer string) {
	r.t.Helper()
	for _, node := range r.nodes() {
		node.create("during-"+node.node.Name, "data", withGracePeriod)
	}

	for _, node := range r.nodes() {
		name := "during-" + node.node.Name
		node.hasNetworks(r.running(name), 1)
		r.wantConnected(name, peer)
		node.removeUnderMultus(name)
	}
}
