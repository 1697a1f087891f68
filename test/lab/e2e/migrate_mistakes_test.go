// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/test/manual"
)

func withEachMultus(t *testing.T, scenario func(*guideRig)) {
	t.Helper()
	t.Run("thick", func(t *testing.T) { scenario(newGuideRig(t, thickMultus)) })
	t.Run("thin", func(t *testing.T) { scenario(newGuideRig(t, thinMultus)) })
}

// TestMigrationOrdinaryInstall follows the install page instead of the migration guide. Multus keeps working,
// whether the user then removes Weft or switches to it.
func TestMigrationOrdinaryInstall(t *testing.T) {
	needs(t, twoNodes)
	withEachMultus(t, func(r *guideRig) {
		r.startAttachedBy(multusDir, "peer")
		r.installBesideMultus()
		r.withdrawAndUninstall()
		r.attaches(multusDir, "peer", r.nodes()...)

		r.installBesideMultus()
		r.uninstallOnly()
		r.restartMultus()
		r.attaches(multusDir, "peer", r.nodes()...)

		r.installBesideMultus()
		r.readSteps()
		r.switchToWeft()
		r.attaches(weftRecords, "peer", r.nodes()...)
		r.wantIsolation()
		r.remove("peer")
		r.wantOnly()
	})
}

func (r *guideRig) installBesideMultus() {
	r.t.Helper()
	if out, err := r.attempt("CHART=" + r.chart + "\n" + manual.Command(r.t, "install.md", "helm install") + " --timeout=5s"); err == nil {
		r.t.Fatalf("Helm must time out while Multus has the nodes:\n%s", out)
	}
	r.doctorNamesAllNodes("replace Multus with the steps")
	r.restartMultus()
	r.attaches(multusDir, "peer", r.nodes()...)
}

// TestMigrationMultusCallsWeft tries each remedy for a node on which Multus has taken Weft's file for its primary network.
func TestMigrationMultusCallsWeft(t *testing.T) {
	needs(t, twoNodes)
	withEachMultus(t, func(r *guideRig) {
		r.startAttachedBy(multusDir, "peer")
		r.installBeforeMultus()
		r.withdrawAndUninstall()
		r.attaches(multusDir, "peer", r.nodes()...)

		r.installBeforeMultus()
		r.uninstallOnly()
		r.create("waiting", "", withGracePeriod)
		r.doctorNamesLeftover(r.rig)
		r.asReader(manual.Command(t, "operations/remove.md", "helm install"))
		r.running("waiting")
		r.removeUnderMultus("waiting")
		r.finishRemoval()
		r.attaches(multusDir, "peer", r.nodes()...)

		r.installBeforeMultus()
		r.create("nested", "", withGracePeriod)
		r.running("nested")
		r.readSteps()
		r.switchToWeft()
		r.attaches(weftRecords, "peer", r.nodes()...)
		r.remove("nested")
		r.wantOnly("peer")
		r.withdrawAndUninstall()
		r.attaches(multusDir, "peer", r.nodes()...)
		r.removeUnderMultus("peer")
	})
}

func (r *guideRig) installBeforeMultus() {
	r.t.Helper()
	r.run("kubectl -n kube-system delete daemonset kube-multus-ds --cascade=foreground")
	r.onAllNodes("rm -f " + multusFiles)
	r.asReader(manual.Command(r.t, "install.md", "helm install"))
	r.onAllNodes("test -s " + publishedConf)
	r.applyMultus()
	r.doctorNamesAllNodes("Multus has taken Weft's file for its primary network")
}

// TestMigrationLostValues upgrades a migrated cluster without its values. The user first restores them, and the
// second time removes Weft instead.
func TestMigrationLostValues(t *testing.T) {
	needs(t, twoNodes)
	withEachMultus(t, func(r *guideRig) {
		r.startAttachedBy(multusDir, "peer")
		r.readSteps()
		r.switchToWeft()
		r.follow("finish")
		r.run("kubectl -n kube-system wait --for=delete pods -l app=multus --timeout=2m")

		r.loseValues()
		r.attaches(weftRecords, "peer", r.nodes()...)
		r.wantIsolation()
		r.run("helm rollback weft -n kube-system")
		r.follow("start")
		r.attaches(weftRecords, "peer", r.nodes()...)
		r.remove("peer")

		r.loseValues()
		r.withdrawAndUninstall()
		r.startsOrdinaryPods()
	})
}

func (r *guideRig) loseValues() {
	r.t.Helper()
	r.asReader("helm upgrade weft $CHART -n kube-system --set upkeep.hotPlug=true")
	r.prints("weft doctor --cluster", "fault nodes … restore all Helm values … helm rollback; keep the file …")
	if out, _ := r.attempt("weft doctor --cluster"); strings.Contains(out, "remove that file") {
		r.t.Errorf("doctor advises removing the file that works:\n%s", out)
	}
}

// TestMigrationCanaryRollback runs helm rollback after step 2, which takes the agent from all nodes but the canary.
func TestMigrationCanaryRollback(t *testing.T) {
	needs(t, twoNodes)
	withEachMultus(t, func(r *guideRig) {
		flows := r.connectNodes()
		second := r.nodes()[1]
		r.readSteps()
		r.follow("values")
		r.asReader(manual.Command(t, "migrate/multus.md", "kubectl label node"))
		r.switchToWeft()
		r.restartMultus()
		r.run("helm rollback weft -n kube-system")
		r.prints("weft doctor --cluster", "fault nodes node "+second.node.Name+": no weft-agent pod runs …")
		r.startsOrdinaryPods()
		second.create("waiting", "data", withGracePeriod)
		r.doctorNamesLeftover(second)

		r.asReader(manual.Command(t, "migrate/multus.md", "kubectl -n kube-system get daemonset"))
		r.finishRemoval()
		second.hasNetworks(r.running("waiting"), 1)
		r.attaches(multusDir, "waiting", r.nodes()...)
		flows()
		r.removeUnderMultus("left")
		second.removeUnderMultus("right")
		second.removeUnderMultus("waiting")
	})
}

func (r *guideRig) doctorNamesAllNodes(problem string) {
	r.t.Helper()
	for _, node := range r.cp.Nodes() {
		r.prints("weft doctor --cluster", "fault nodes node "+node.Name+": … "+problem+" …")
	}
}

func (r *guideRig) doctorNamesLeftover(on *rig) {
	r.t.Helper()
	r.prints("weft doctor --cluster", "warn removal pods cannot start on "+on.node.Name+", …")
}

// uninstallOnly omits the withdrawal that the manual requires.
func (r *guideRig) uninstallOnly() {
	r.t.Helper()
	r.run("helm uninstall weft -n kube-system")
	r.agentsGone()
}

func (r *guideRig) withdrawAndUninstall() {
	r.t.Helper()
	r.asReader(manual.Command(r.t, "operations/remove.md", "helm upgrade"))
	r.finishRemoval()
}

func (r *guideRig) finishRemoval() {
	r.t.Helper()
	r.run(manual.Command(r.t, "operations/remove.md", "kubectl -n kube-system rollout"))
	r.agentsGone()
}

func (r *guideRig) startsOrdinaryPods() {
	r.t.Helper()
	for _, node := range r.nodes() {
		node.create("plain", "", withGracePeriod)
		r.running("plain")
		r.remove("plain")
	}
}
