// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/build"
	"github.com/weftnet/weft/test/manual"
)

// slowRig has a node whose macvlan plugin is slow.
type slowRig struct{ *brokenRig }

func newSlowRig(t *testing.T, add, del time.Duration) slowRig {
	t.Helper()
	r := slowRig{&brokenRig{rig: newRig(t), cli: lab.Program(t, "weft")}}
	r.must(r.node.SlowPlugin(r.ctx(), "macvlan", add, del))
	t.Cleanup(func() { r.must(r.node.RestorePlugin(r.ctx(), "macvlan")) })
	return r
}

const slowNetwork = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"host-local","subnet":"10.81.0.0/24"}}`

func (r slowRig) restart(process string) {
	r.must(r.node.End(r.ctx(), process, syscall.SIGTERM))
	r.must(r.node.Start(process))
}

func TestSlowADDMeetsKubeletsLimit(t *testing.T) {
	needs(t, muchTime)
	const config = lab.KubeletConfig
	r := newSlowRig(t, 12*time.Second, 8*time.Second)
	r.nad("slow", slowNetwork)
	usual := r.file(config)
	restore := func() {
		r.write(config, usual)
		r.restart(lab.Kubelet)
	}
	defer restore()
	r.write(config, strings.Replace(usual, "{", `{"runtimeRequestTimeout":"10s",`, 1))
	r.restart(lab.Kubelet)
	r.create("pod", "slow,slow", deletedAfterDEL)
	r.says(1, "explain pod "+r.ns+"/pod", "Cause: RuntimeTimeout", "runtimeRequestTimeout")
	restore() // the remedy
	r.hasNetworks(r.running("pod"), 2)
	r.remove("pod")
}

// The plugin's DEL needs longer than a CNI call has, so only the process in the background can return the address.
func TestSlowCleanupSurvivesChanges(t *testing.T) {
	needs(t, muchTime)
	r := newSlowRig(t, 0, 50*time.Second)
	old, err := r.builder().Release(t.Context(), build.PreviousRelease)
	r.must(err)
	r.installRelease(old, "--set=operator.enabled=false")
	r.nad("slow", slowNetwork)
	upgrade := func() {
		r.must(r.helmAndWait("upgrade", "weft", r.currentChart(), "--reset-then-reuse-values", "--set=image.tag=dev"))
		r.wait("the agent", r.rolledOut)
	}

	r.stopPod("upgrade")
	upgrade()
	r.wantReturned("upgrade")

	r.stopPod("restart")
	r.says(1, "explain pod "+r.ns+"/restart", "Cause: CleanupStuck", r.ns+"/slow")
	r.restart(lab.Containerd)
	r.wantReturned("restart")

	r.stopPod("rollback")
	r.must(r.helmAndWait("rollback", "weft", "1"))
	r.wantReturned("rollback")

	upgrade()
	r.stopPod("removal")
	_, err = r.cp.Helm(t.Context(), manual.Args(manual.Command(t, "operations/remove.md", "helm upgrade"))...)
	r.must(err)
	r.wantReturned("removal")
	r.wait("the withdrawal to end", r.rolledOut)
}

// stopPod starts and deletes a pod, and returns when its first DEL has run out of time.
func (r slowRig) stopPod(name string) {
	r.create(name, "slow", deletedAfterDEL)
	r.hasNetworks(r.running(name), 1)
	r.delete(name)
	r.kubeletEvent(name, r.ns+"/slow", "deadline exceeded")
}

func (r slowRig) wantReturned(pod string) {
	r.gone(pod)
	r.clean()
	r.step("%s: no address, record or process is left", pod)
}

// whereabouts takes one cluster-wide lock for each interface. The test logs the times and the leaks.
func TestSlowWhereabouts(t *testing.T) {
	needs(t, muchTime)
	t.Run("weft", func(t *testing.T) {
		r := newRig(t)
		r.installWhereabouts()
		if leaked := r.loadWhereabouts(); leaked > 0 {
			t.Errorf("%d addresses leaked, want none", leaked)
		}
	})
	t.Run("multus", func(t *testing.T) {
		r := newGuideRig(t, thickMultus)
		// The plugins run within the daemon's limits, while Weft's have none.
		r.run(`kubectl -n kube-system patch daemonset kube-multus-ds --type=json -p '[{"op":"remove","path":"/spec/template/spec/containers/0/resources/limits"}]'
			kubectl -n kube-system rollout status daemonset kube-multus-ds`)
		r.waitForMultus()
		r.loadWhereabouts()
		// See removeUnderMultus.
		r.step("%d primary addresses leaked", strings.Count(r.shell("rm -fv /var/lib/cni/networks/lab/10.*"), "\n"))
	})
}

// loadWhereabouts starts and deletes 30 pods with eight networks, and returns how many addresses whereabouts still holds.
func (r *rig) loadWhereabouts() (leaked int) {
	r.timeout = 20 * time.Minute
	var networks, pods []string
	for i := range 8 {
		networks = append(networks, fmt.Sprint("rail", i))
		r.nad(networks[i], takeoverConfig(networks[i], fmt.Sprintf(`"range":"10.82.%d.0/24"`, i)))
	}
	held := func() int {
		return len(strings.Fields(r.kubectl("get", "ippools", "--output=jsonpath={.items[*].spec.allocations.*.podref}")))
	}
	failures := func(reason string) int {
		return len(strings.Fields(r.kubectl("get", "events", "--field-selector=reason="+reason, "--output=name")))
	}

	start := time.Now()
	for i := range 30 {
		pods = append(pods, r.create(fmt.Sprint("pod", i), strings.Join(networks, ","), deletedAfterDEL).Name)
	}
	r.running(pods...)
	r.step("the pods started in %.0f s, with %d events of failed ADDs", time.Since(start).Seconds(), failures("FailedCreatePodSandBox"))
	if got, want := held(), len(pods)*len(networks); got < want {
		r.t.Errorf("whereabouts holds %d addresses, want %d", got, want)
	}

	start = time.Now()
	r.remove(pods...)
	r.wait("the last DEL", func() error {
		if left := r.glob(weftRecords + "/* /run/netns/*"); left != "" {
			return errors.New(left)
		}
		return nil
	})

	took := time.Since(start)
	leaked = held()
	reservations := strings.Fields(r.kubectl("get", "overlappingrangeipreservations", "--output=name"))
	r.step("they stopped in %.0f s, with %d events of failed DELs; %d addresses and %d reservations leaked",
		took.Seconds(), failures("FailedKillPod"), leaked, len(reservations))
	return max(leaked, len(reservations))
}
