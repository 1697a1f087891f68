// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
)

const controlPod = homeSubnet + "230"

// fixedRig runs the LAN guide's Deployment "home" beside "control", which differs only in its static IPAM.
type fixedRig struct {
	*homeRig
	home, control *outageMeter
}

// The only edit beyond the reader's lets Kubernetes evict a pod after 5 seconds, instead of 5 minutes.
func newFixedRig(t *testing.T) *fixedRig {
	t.Helper()
	r := &fixedRig{homeRig: newHomeRig(t)}
	r.run(installChart + "operator.replicas=1,ipam.enabled=true")

	home := replaced(t, r.run("cat "+r.example), "      containers:",
		"      tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}]\n      containers:")
	control := strings.NewReplacer("weft-ipam", "static", homePod+"/", controlPod+"/", "name: lan", "name: static", `"lan"`, `"static"`,
		"name: home", "name: control", "app: home", "app: control").Replace(home)
	r.onSecondNode(func() { r.pipe(home+"\n---\n"+control, "kubectl apply -f -") })

	r.home = r.meter(homePod)
	r.control = r.meter(controlPod)
	r.awaitOnePodEach()
	return r
}

func TestFixedAddress(t *testing.T) {
	needs(t, twoNodes)
	r := newFixedRig(t)

	t.Log("handover")
	r.withOnePodAtATime(func() {
		r.deletePods()
		r.onSecondNode(r.deletePods)
		r.drainSecondNode()
	})
	assert.NotContains(t, r.kubectl("get", "events", "--field-selector=type=Warning"), "is leased to")

	t.Log("reservation")
	r.run("kubectl scale deployment/home --replicas=0")
	r.prints("weft get addresses", homePod+" … reserved until …")
	r.onSecondNode(func() { r.run("kubectl scale deployment/home --replicas=1") })
	r.awaitOnePodEach()
	has(t, r.run("kubectl -n kube-system logs -l app.kubernetes.io/name=weft --tail=-1 | grep -w "+homePod), "leased an address", "released an address")

	t.Log("a pod that serves keeps its address")
	r.home.reset()
	r.withOnePodAtATime(func() {
		r.cut("ip daddr " + homeControlPlane)
		r.prints("kubectl get events", "… still answers for it; …")
	})
	assert.Zero(t, r.home.failures())

	t.Log("failover")
	r.cut("")
	r.run("kubectl rollout status deployment/home")
	r.home.awaitAnswer(r.rig)
	r.run("weft get addresses " + homePod) // exits with 1 for a duplicate
	doctor, _ := r.attempt("weft doctor --cluster")
	assert.NotContains(t, doctor, homePod)

	r.reconnect()
	r.run("kubectl delete deployment home control --cascade=foreground")
	r.waitForNoLeases()
}

// onSecondNode makes the pods that start creates run on the second node.
func (r *fixedRig) onSecondNode(start func()) {
	r.kubectl("cordon", r.node.Name)
	start()
	r.run("kubectl rollout status deployment/home; kubectl rollout status deployment/control")
	r.kubectl("uncordon", r.node.Name)
}

func (r *fixedRig) deletePods() {
	r.kubectl("delete", "pods", "--selector=app in (home, control)")
	r.awaitOnePodEach()
}

func (r *fixedRig) drainSecondNode() {
	second := r.cp.Nodes()[1].Name
	r.kubectl("drain", second, "--ignore-daemonsets", "--pod-selector=app in (home, control)")
	r.awaitOnePodEach()
	r.kubectl("uncordon", second)
}

func (r *fixedRig) awaitOnePodEach() {
	r.run("kubectl wait pods -l 'app in (home, control)' --for=condition=Ready --timeout=2m")
	r.home.awaitAnswer(r.rig)
	r.control.awaitAnswer(r.rig)
}

// cut drops the second node's packets that match, or all its frames. The links keep their carrier, as behind a switch.
func (r *fixedRig) cut(match string) {
	rules := "add table netdev cut; add chain netdev cut out { type filter hook egress device eth1 priority 0; }; add rule netdev cut out " + match + " drop"
	if match == "" {
		rules += "; add chain netdev cut in { type filter hook ingress device eth1 priority 0; policy drop; }"
	}
	second := netns(r.cp.Nodes()[1].PID())
	second.run(r.t, "nft "+lab.Quote(rules))
	r.t.Cleanup(func() { second.run(r.t, "nft delete table netdev cut || true") })
}

// reconnect ends a cut, and waits until the node has stopped its old pods.
func (r *fixedRig) reconnect() {
	second := r.cp.Nodes()[1]
	netns(second.PID()).run(r.t, "nft delete table netdev cut")
	r.wait("the old pods to end", func() error {
		if left := r.kubectl("get", "pods", "--output=name", "--field-selector=spec.nodeName="+second.Name); left != "" {
			return errors.New(left)
		}
		return nil
	})
	r.run("kubectl wait node " + second.Name + " --for=condition=Ready --timeout=2m; kubectl -n kube-system rollout status daemonset/weft-agent")
}

// withOnePodAtATime fails if two interfaces have the guide's address while f runs.
func (r *fixedRig) withOnePodAtATime(f func()) {
	duplicates := func() []string {
		var all []audit.Sandbox
		for _, n := range r.cp.Nodes() {
			found, _ := audit.ReadSandboxes(n.Name, fmt.Sprintf("/proc/%d/root/run/netns", n.PID())) // a sandbox may just have ended
			all = append(all, found...)
		}
		return slices.DeleteFunc(audit.Duplicates(all), func(text string) bool { return !strings.HasPrefix(text, homePod+" ") })
	}

	ctx, stop := context.WithCancel(r.t.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop()
	watcher.Go(func() {
		for range ticks(ctx) {
			if found := duplicates(); len(found) > 0 && slices.Equal(found, duplicates()) {
				r.t.Error(found)
				return
			}
		}
	})
	f()
}
