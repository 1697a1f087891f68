// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const whereaboutsConfig = `{"cniVersion":"0.3.1","type":"macvlan","master":"data","mode":"bridge","ipam":{"type":"whereabouts","range":"10.94.0.0/24"}}`

// TestMigrationThickMultus runs the commands of docs/migrate/multus.md against the real Multus
// daemon and whereabouts. Pods keep running through the migration and the rollback, and their
// addresses are released whichever plugin attached or deletes them.
func TestMigrationThickMultus(t *testing.T) {
	r := newRig(t)
	t.Cleanup(func() {
		if _, err := r.cp.Helm(r.ctx(), "uninstall", "weft", "--namespace="+agentNamespace, "--ignore-not-found", "--wait"); err != nil {
			t.Error(err)
		}
		r.reinstall()
	})
	r.withoutManifests()
	r.uninstallFromNode(r.mountImage())
	r.copyToNode(filepath.Join(r.cp.Dir, "pki/inside.kubeconfig"), "/tmp/admin.conf")
	r.installWhereabouts()
	r.installThickMultus()
	defer r.kubectl("label", "node", r.node.Name, "weft-", "multus-")
	r.nad("data", whereaboutsConfig)
	r.startAttachedBy(multusDir, "multus-a", "multus-b", "multus-c")
	r.wantReservations("multus-a", "multus-b", "multus-c")
	status := r.get("multus-c").Annotations[statusAnnotation]

	r.runGuide("1. Check each node")
	r.runGuide("2. Select nodes by label")
	r.switchToWeft()
	r.startAttachedBy(weftRecords, "weft-a", "weft-b")
	r.wantConnected("weft-a", "multus-a")
	r.remove("multus-a")
	r.wantOnly("multus-b", "multus-c", "weft-a", "weft-b")
	r.step("Weft deleted a pod that Multus attached")

	r.runGuide("Withdraw Weft")
	r.wait("the conflist to be withdrawn", func() error {
		_, err := r.node.Exec(r.ctx(), "test", "!", "-e", publishedConf)
		return err
	})
	r.runGuide("Restore Multus")
	r.multusActive(true)
	r.runGuide("Resume scheduling")
	r.startAttachedBy(multusDir, "multus-d")
	r.wantConnected("multus-d", "weft-a")
	r.wantConnected("weft-b", "multus-b")
	r.remove("weft-a")
	// With neither a cache file nor the Pod object, Multus cannot release anything.
	r.kubectl("delete", "pod", "weft-b", "--force", "--grace-period=0")
	r.wantOnly("multus-b", "multus-c", "multus-d")
	r.runGuide("Remove Weft")
	// Multus 4.2.4 caches the primary conflist without its IPAM settings, so it leaks the primary
	// address of a pod that it both attached and deleted. Weft plays no part in that.
	lease := "/var/lib/cni/networks/lab/" + r.get("multus-b").Status.PodIP
	r.remove("multus-b")
	r.step("leaked by Multus: %q", r.glob(lease))
	r.shell("rm -f " + lease)
	r.wantOnly("multus-c", "multus-d")
	r.step("rolled back")

	r.kubectl("label", "node", r.node.Name, "weft-")
	r.runGuide("2. Select nodes by label")
	r.switchToWeft()
	r.runGuide("5. Finish")
	r.wait("the rollout", r.rolledOut)
	if pod, err := r.agentPod(); err != nil || pod.Spec.NodeSelector["weft"] != "" {
		t.Errorf("the agent still requires the node label (error: %v)", err)
	}
	r.wantConnected("multus-c", "multus-d")
	if now := r.get("multus-c").Annotations[statusAnnotation]; now != status {
		t.Errorf("the network-status from Multus changed from %s to %s", status, now)
	}
	r.remove("multus-c", "multus-d")
	r.wantOnly()
}

const weftRecords = "/var/lib/weft/attachments"

func (r *rig) switchToWeft() {
	r.t.Helper()
	r.runGuide("3. Start Weft on one node")
	r.wait("the conflist", func() error { return r.published("weft-cni", true) })
	r.runGuide("4. Stop Multus on that node")
	r.multusActive(false)
	r.agentReady()
}

// startAttachedBy starts pods on the NAD "data" and verifies that their records are in stateDir.
func (r *rig) startAttachedBy(stateDir string, names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.create(name, "data", withGracePeriod)
	}
	for _, name := range names {
		r.hasNetworks(r.running(name), 1)
		r.hasStatus(name, 2)
		if id := r.containers()[name]; id == "" || r.glob(stateDir+"/"+id+"*") == "" {
			r.t.Fatalf("pod %s (sandbox %q) has no record in %s", name, id, stateDir)
		}
	}
}

func (r *rig) wantConnected(from, to string) {
	r.t.Helper()
	if err := r.sendTCP(r.get(from), r.get(to), r.address(r.get(to), "net1", "10.94.0."), 10); err != nil {
		r.t.Errorf("from %s to %s: %v", from, to, err)
	}
}

// wantOnly waits until all addresses, records and namespaces belong to the named pods.
func (r *rig) wantOnly(names ...string) {
	r.t.Helper()
	r.wantReservations(names...)
	r.wait("the deleted pods to be cleaned up", func() error { return r.leftovers(slices.Collect(maps.Values(r.pods()))...) })
}

// runGuide runs the commands under a heading of the migration guide.
func (r *rig) runGuide(heading string) {
	r.t.Helper()
	page, err := os.ReadFile(filepath.Join(r.cp.Root(), "docs/migrate/multus.md"))
	if err != nil {
		r.t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	if !strings.Contains(section, "\n    ") {
		r.t.Fatalf("the guide has no commands under %q", heading)
	}
	section = strings.NewReplacer("NODE", r.node.Name, "REPOSITORY", "localhost/weft/weft", "TAG", "dev").Replace(section)
	for line := range strings.Lines(section) {
		command, ok := strings.CutPrefix(line, "    ")
		if !ok {
			continue
		}
		r.step("%.100s", strings.TrimSpace(command))
		if args := strings.Fields(command); args[0] == "helm" {
			if _, err := r.cp.Helm(r.ctx(), args[1:]...); err != nil {
				r.t.Fatal(err)
			}
			continue
		}
		const prelude = `cd /tmp; PATH=$PATH:/mnt; kubectl() { command kubectl --kubeconfig=admin.conf "$@"; }; `
		if out, status := r.try("sh", "-c", prelude+command); status != 0 {
			r.t.Errorf("exit status %d:\n%s", status, out)
		}
	}
}
