// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
)

const (
	whereaboutsConfig = `{"cniVersion":"0.3.1","type":"macvlan","master":"data","mode":"bridge","ipam":{"type":"whereabouts","range":"10.94.0.0/24"}}`
	weftRecords       = "/var/lib/weft/attachments"
	migrationConf     = confDir + "/00-multus.conflist.weft.conflist"
)

// TestMigrationThickMultus runs the steps that weft doctor prints, against the real Multus daemon and
// whereabouts: to Weft, back, and to Weft again. It then upgrades Weft.
func TestMigrationThickMultus(t *testing.T) {
	r := newGuideRig(t, thickMultus)
	r.thereAndBack()
	r.migrateForGood()
	r.upgradeAfterMigration()
}

// TestMigrationThinDaemonSet does the same with thin Multus, which leaves its file behind, but does not upgrade.
func TestMigrationThinDaemonSet(t *testing.T) {
	r := newGuideRig(t, thinMultus)
	r.thereAndBack()
	r.migrateForGood()
}

// guideRig is the cluster of a reader of the migration guide, who has a laptop and no shell on the node.
type guideRig struct {
	*manualRig
	chart    string            // $CHART
	steps    map[string]string // the printed scripts, by ID
	restarts int
}

func newGuideRig(t *testing.T, kind multusKind) *guideRig {
	t.Helper()
	r := &guideRig{manualRig: &manualRig{rig: newRig(t)}}
	r.sh = lab.NewShell(t, r.ns)
	r.chart = r.packageChart("0.4.1", "dev")
	r.withoutManifests()
	r.uninstallFromNode(r.mountImage())
	t.Cleanup(func() {
		const script = `helm uninstall weft -n kube-system --ignore-not-found --wait --cascade=foreground
			kubectl -n kube-system get pods -o name | { grep node-debugger || true; } | xargs -r kubectl -n kube-system delete
			kubectl label nodes --all weft- multus-`
		if _, err := r.sh.Run(r.ctx(), script); err != nil {
			t.Error(err)
		}
		r.shell("rm -f " + migrationConf)
		r.reinstall()
	})
	r.pullBusybox()
	r.installWhereabouts()
	r.installMultusDaemonSet(kind)
	t.Cleanup(func() { // the pods go first, while their plugins work
		if t.Failed() {
			t.Log(r.sh.Run(r.ctx(), "kubectl get pods -A; kubectl get events; kubectl -n kube-system logs -l app=multus --tail=20"))
		}
		if _, err := r.sh.Run(r.ctx(), "kubectl delete pods --all --timeout=1m"); err != nil {
			t.Error(err)
		}
	})
	r.nad("data", whereaboutsConfig)
	return r
}

// packageChart packages the chart as a release does, for a tag of the lab's image.
func (r *guideRig) packageChart(version, tag string) string {
	r.t.Helper()
	dir := r.t.TempDir()
	cmd := exec.CommandContext(r.t.Context(), "go", "-C", r.cp.Root(), "run", "-trimpath", "-buildvcs=false", "./build/dist",
		"-o", dir, "-version", version, "-image", "localhost/weft/weft:"+tag)
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("package the chart: %v\n%s", err, out)
	}
	return filepath.Join(dir, "weft-"+version+".tgz")
}

// asReader runs a script with the variables that the reader sets.
func (r *guideRig) asReader(script string) string {
	r.t.Helper()
	return r.run(fmt.Sprintf("CHART=%s NODE=%s\n%s", r.chart, r.node.Name, script))
}

// command returns the first line of a page that starts with prefix.
func (r *guideRig) command(page, prefix string) string {
	r.t.Helper()
	text, err := os.ReadFile(filepath.Join(r.cp.Root(), "docs", page))
	found := regexp.MustCompile(`(?m)^    (` + regexp.QuoteMeta(prefix) + `.*)$`).FindSubmatch(text)
	if found == nil {
		r.t.Fatalf("docs/%s has no command that starts with %q: %v", page, prefix, err)
	}
	return string(found[1])
}

// readSteps runs the guide's first command, which must find nothing to fix.
func (r *guideRig) readSteps() {
	r.t.Helper()
	command := r.command("migrate/multus.md", "weft doctor")
	printed := r.run(command)
	var report struct {
		Steps []struct {
			ID       string
			Commands []string
		}
	}
	out, err := r.attempt(command + " -o json 2>/dev/null")
	if err := errors.Join(err, json.Unmarshal([]byte(out), &report)); err != nil {
		r.t.Fatal(err)
	}
	r.steps = map[string]string{}
	for _, step := range report.Steps {
		r.steps[step.ID] = strings.Join(step.Commands, "\n")
		has(r.t, printed, r.steps[step.ID])
	}
	r.wantHealthy(printed)
}

func (r *guideRig) wantHealthy(output string) {
	r.t.Helper()
	if found := regexp.MustCompile(`(?m)^(fault|warn) .*`).FindAllString(output, -1); found != nil {
		r.t.Errorf("want no findings, got %q", found)
	}
}

func (r *guideRig) follow(id string) string {
	r.t.Helper()
	if r.steps[id] == "" {
		r.t.Fatalf("doctor printed no step %q", id)
	}
	return r.asReader(r.steps[id])
}

// restartMultus makes Multus choose its primary network again. It must then attach a pod exactly once.
func (r *guideRig) restartMultus() {
	r.t.Helper()
	r.run("kubectl -n kube-system delete pods -l app=multus --field-selector spec.nodeName=" + r.node.Name)
	r.shell("rm -f " + multusFiles) // thin Multus leaves the old file
	r.multusAttaches()
}

func (r *guideRig) multusAttaches() {
	r.t.Helper()
	r.waitForMultus()
	if conf := r.shell("cat " + r.glob(multusFiles)); strings.Contains(conf, "weft") {
		r.t.Fatalf("Multus took Weft for the primary network: %s", conf)
	}
	r.restarts++
	name := fmt.Sprint("restart-", r.restarts)
	r.startAttachedBy(multusDir, name)
	r.wantConnected(name, "multus-c")
	r.removeUnderMultus(name)
}

// removeUnderMultus deletes a pod that Multus attached. Multus 4.2.4 caches the primary conflist without
// its IPAM settings, so it leaks the primary address. Weft plays no part in that.
func (r *guideRig) removeUnderMultus(name string) {
	r.t.Helper()
	lease := "/var/lib/cni/networks/lab/" + r.get(name).Status.PodIP
	r.remove(name)
	r.shell("rm -f " + lease)
}

// openConnection keeps one TCP connection busy. The returned function checks that it still carries data.
func (r *guideRig) openConnection(from, to string) (flows func()) {
	r.t.Helper()
	r.exec(to, "sh", "-c", "(sleep 100000 | nc -l -p 7000 >/tmp/received) >/dev/null 2>&1 &")
	r.wait("the listener", func() error {
		_, err := r.attempt("kubectl exec " + to + " -- netstat -ltn | grep :7000")
		return err
	})
	address := r.address(r.get(to), "net1", "10.94.0.")
	r.exec(from, "sh", "-c", "(while echo x; do sleep 1; done | nc "+address+" 7000) >/dev/null 2>&1 &")
	return func() {
		r.t.Helper()
		before := r.exec(to, "wc", "-c", "/tmp/received")
		r.wait("data on the open connection", func() error {
			if r.exec(to, "wc", "-c", "/tmp/received") == before {
				return errors.New("it stays at " + before)
			}
			return nil
		})
	}
}

func (r *guideRig) switchToWeft() {
	r.t.Helper()
	r.readSteps()
	r.follow("values")
	r.follow("select")
	r.readSteps() // the steps must also be right when they are printed halfway
	out := r.follow("start")
	has(r.t, out, "so Multus can be stopped on this node", "Weft uses "+lab.PrimaryConf)
	_, nodeCheck, _ := strings.Cut(out, "so Multus can be stopped on this node")
	r.wantHealthy(nodeCheck)
	r.restartMultus()
	r.follow("stop")
}

// thereAndBack migrates and rolls back, and restarts Multus between the steps. Pods keep running, and
// their addresses are released whichever plugin attached or deletes them.
func (r *guideRig) thereAndBack() {
	r.startAttachedBy(multusDir, "multus-a", "multus-b", "multus-c", "multus-d")
	r.wantReservations("multus-a", "multus-b", "multus-c", "multus-d")
	flows := r.openConnection("multus-d", "multus-c")

	r.switchToWeft()
	r.startAttachedBy(weftRecords, "weft-a", "weft-b")
	r.wantConnected("weft-a", "multus-a")
	r.wantIsolation()
	r.remove("multus-a")
	r.wantOnly("multus-b", "multus-c", "multus-d", "weft-a", "weft-b")
	flows()
	r.step("Weft deleted a pod that Multus attached")

	r.asReader(r.command("migrate/multus.md", "kubectl label node $NODE multus-"))
	r.multusAttaches()
	r.follow("stop")
	r.step("Multus returned to a migrated node, and left again")

	r.follow("restore")
	r.restartMultus()
	r.follow("withdraw")
	r.wait("the conflist to be withdrawn", func() error {
		_, err := r.node.Exec(r.ctx(), "test", "!", "-e", migrationConf)
		return err
	})
	r.restartMultus()
	r.wantConnected("weft-b", "multus-b")
	r.remove("weft-a")
	// With neither a cache file nor the Pod object, Multus cannot release anything.
	r.kubectl("delete", "pod", "weft-b", "--force", "--grace-period=0")
	r.wantOnly("multus-b", "multus-c", "multus-d")
	r.follow("remove")
	r.removeUnderMultus("multus-b")
	r.wantOnly("multus-c", "multus-d")
	flows()
	r.step("rolled back")
}

// wantIsolation checks that Weft has taken over Multus' namespaceIsolation.
func (r *guideRig) wantIsolation() {
	r.t.Helper()
	r.create("intruder", "kube-public/data")
	r.prints("kubectl get events --field-selector involvedObject.name=intruder", "… namespaceIsolation forbids …")
	r.remove("intruder")
}

func (r *guideRig) migrateForGood() {
	status := r.get("multus-c").Annotations[statusAnnotation]
	r.switchToWeft()
	r.follow("finish")
	if pod, err := r.agentPod(); err != nil || pod.Spec.NodeSelector["weft"] != "" {
		r.t.Errorf("the agent still requires the node label (error: %v)", err)
	}
	r.wantHealthy(r.run("weft doctor --cluster"))
	r.wantConnected("multus-c", "multus-d")
	if now := r.get("multus-c").Annotations[statusAnnotation]; now != status {
		r.t.Errorf("the network-status from Multus changed from %s to %s", status, now)
	}
	r.remove("multus-c", "multus-d")
	r.wantOnly()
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
