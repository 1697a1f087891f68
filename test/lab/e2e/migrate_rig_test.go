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
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

const (
	whereaboutsConfig = `{"cniVersion":"0.3.1","type":"macvlan","master":"data","mode":"bridge","ipam":{"type":"whereabouts","range":"10.94.0.0/24"}}`
	weftRecords       = "/var/lib/weft/attachments"
	nadDefinition     = "crd/network-attachment-definitions.k8s.cni.cncf.io"
)

// guideRig is the cluster of a reader of the migration guide, who has a laptop and no shell on the nodes.
type guideRig struct {
	*manualRig
	chart  string            // $CHART
	steps  map[string]string // the printed scripts, by ID
	serial int               // for the names of pods, and ports
}

// newGuideRig replaces Weft with whereabouts and Multus' whole manifest.
func newGuideRig(t *testing.T, kind multusKind, flags ...string) *guideRig {
	t.Helper()
	r := &guideRig{manualRig: &manualRig{rig: newRig(t)}}
	r.sh = lab.NewShell(t, r.ns)
	r.chart = r.packageChart("0.4.1", "dev")
	r.withoutManifests()
	for _, node := range r.nodes() {
		node.uninstallFromNode(node.mountImage())
	}
	if err := os.WriteFile(filepath.Join(r.sh.Dir, "multus.yaml"), []byte(r.multusManifest(kind, flags...)), 0o644); err != nil {
		t.Fatal(err)
	}
	r.run("kubectl delete " + nadDefinition)
	r.loadMultus()
	r.installWhereabouts()
	t.Cleanup(r.restore)
	r.applyMultus()
	r.nad("data", whereaboutsConfig)
	return r
}

func (r *guideRig) restore() {
	if r.t.Failed() {
		r.keepLogs()
		r.t.Log(r.sh.Run(r.ctx(), `kubectl get pods -A -o wide; kubectl get events
			kubectl -n kube-system logs -l app=multus --tail=20; kubectl -n kube-system logs -l `+agentSelector+` --tail=20`))
	}
	// The pods go first, while their plugins work.
	const script = `kubectl delete pods --all --timeout=1m
		helm uninstall weft -n kube-system --ignore-not-found --wait --cascade=foreground
		kubectl delete -f multus.yaml --ignore-not-found --cascade=foreground
		kubectl delete --ignore-not-found validatingadmissionpolicybinding,validatingadmissionpolicy weft-stop-whereabouts weft-stop-leases
		kubectl -n kube-system get pods -o name | { grep node-debugger || true; } | xargs -r kubectl -n kube-system delete
		kubectl label nodes --all weft- multus-`
	if _, err := r.sh.Run(r.ctx(), script); err != nil {
		r.t.Error(err)
	}
	for _, node := range r.nodes() {
		node.shell("rm -rf /opt/cni/bin/multus* /opt/cni/bin/passthru /run/multus /etc/cni/multus " + multusDir + " " + confDir + "/*multus*")
	}
	r.reinstall()
}

// nodes returns a rig for each node.
func (r *guideRig) nodes() (all []*rig) {
	for _, node := range r.cp.Nodes() {
		all = append(all, r.at(node))
	}
	return all
}

func (r *guideRig) applyMultus() {
	r.t.Helper()
	r.run("kubectl apply -f multus.yaml")
	for _, node := range r.nodes() {
		node.waitForMultus()
	}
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

// readSteps runs the guide's first command, which must find nothing to fix.
func (r *guideRig) readSteps() {
	r.t.Helper()
	command := manual.Command(r.t, "migrate/multus.md", "weft doctor")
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

// restartMultus makes Multus choose its primary network again.
func (r *guideRig) restartMultus() {
	r.t.Helper()
	for _, node := range r.nodes() {
		node.shell("touch /tmp/restarted")
	}
	r.run("kubectl -n kube-system delete pods -l app=multus")
	r.onAllNodes(`find ` + confDir + ` -newer /tmp/restarted | grep -E '/00-multus.conf(list)?$'`)
}

// onAllNodes waits until a script succeeds on each node.
func (r *guideRig) onAllNodes(script string) {
	r.t.Helper()
	for _, node := range r.cp.Nodes() {
		r.wait(script, func() error {
			_, err := node.Exec(r.ctx(), "sh", "-c", script)
			return err
		})
	}
}

func (r *guideRig) waitForWithdrawal() {
	r.t.Helper()
	r.onAllNodes("! ls " + confDir + " | grep weft")
}

func (r *manualRig) agentsGone() {
	r.t.Helper()
	r.run("kubectl -n kube-system wait --for=delete pods --timeout=2m -l " + agentSelector)
}

// powerCycle kills a node's kubelet, runtime and containers, and empties Weft's and Multus' directories in /run.
// Unlike a reboot, it keeps the boot ID and the pods' network namespaces.
func (r *rig) powerCycle() {
	r.t.Helper()
	errKubelet := r.node.End(r.ctx(), lab.Kubelet, syscall.SIGKILL)
	r.shell("for task in $(ctr -n k8s.io tasks list -q); do ctr -n k8s.io tasks kill --all -s KILL $task || true; done")
	errRuntime := r.node.End(r.ctx(), lab.Containerd, syscall.SIGKILL)
	r.shell("rm -rf /run/weft/* /run/multus/*")
	if err := errors.Join(errKubelet, errRuntime, r.node.Start(lab.Containerd), r.node.RuntimeReady(r.ctx()), r.node.Start(lab.Kubelet)); err != nil {
		r.t.Fatal(err)
	}
}

// attaches checks that a new pod on each of nodes gets its networks from the plugin with stateDir, and reaches peer.
func (r *guideRig) attaches(stateDir, peer string, nodes ...*rig) {
	r.t.Helper()
	for _, node := range nodes {
		r.serial++
		name := fmt.Sprint("probe-", r.serial)
		node.startAttachedBy(stateDir, name)
		r.wantConnected(name, peer)
		if stateDir == weftRecords {
			r.remove(name)
			continue
		}
		if node.hasRecordOf(name) {
			r.t.Errorf("Multus called Weft for pod %s", name)
		}
		node.removeUnderMultus(name)
	}
}

func (r *rig) hasRecordOf(pod string) bool {
	r.t.Helper()
	_, status := r.try("grep", "-rq", string(r.get(pod).UID), weftRecords)
	return status == 0
}

// removeUnderMultus deletes a pod that Multus attached. Multus 4.2.4 caches the primary conflist without
// its IPAM settings, so it leaks the primary address. Weft plays no part in that.
func (r *rig) removeUnderMultus(name string) {
	r.t.Helper()
	lease := "/var/lib/cni/networks/lab/" + r.get(name).Status.PodIP
	r.remove(name)
	r.shell("rm -f " + lease)
}

// openConnection keeps one TCP connection busy. The returned function checks that it still carries data.
func (r *guideRig) openConnection(from, to string) (flows func()) {
	r.t.Helper()
	r.serial++
	port := fmt.Sprint(7000 + r.serial)
	r.exec(to, "sh", "-c", "(sleep 100000 | nc -l -p "+port+" >/tmp/"+port+") >/dev/null 2>&1 &")
	r.wait("the listener", func() error {
		_, err := r.attempt("kubectl exec " + to + " -- netstat -ltn | grep :" + port)
		return err
	})
	address := r.address(r.get(to), "net1", "10.94.0.")
	r.exec(from, "sh", "-c", "(while echo x; do sleep 1; done | nc "+address+" "+port+") >/dev/null 2>&1 &")
	return func() {
		r.t.Helper()
		before := r.exec(to, "wc", "-c", "/tmp/"+port)
		r.wait("data on the open connection", func() error {
			if r.exec(to, "wc", "-c", "/tmp/"+port) == before {
				return errors.New("it stays at " + before)
			}
			return nil
		})
	}
}

// wantIsolation checks that Weft has taken over Multus' namespaceIsolation.
func (r *guideRig) wantIsolation() {
	r.t.Helper()
	r.create("intruder", "kube-public/data")
	r.prints("kubectl get events --field-selector involvedObject.name=intruder", "… namespaceIsolation forbids …")
	r.remove("intruder")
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
	for _, node := range r.cp.Nodes() {
		r.wait("the deleted pods to be cleaned up on "+node.Name, func() error {
			living := slices.DeleteFunc(slices.Collect(maps.Values(r.pods())), func(p *corev1.Pod) bool { return p.Spec.NodeName != node.Name })
			return r.at(node).leftovers(living...)
		})
	}
}
