// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// churn continuously creates, verifies and deletes pods, as background load for fault injection.
type churn struct {
	rig      *rig
	parallel int                // maximum number of pods at a time
	networks func(n int) string // annotation of the nth pod; empty for a plain pod
	links    int                // expected secondary interfaces of an annotated pod
	more     func(created int) bool
	at       map[int]func() // called when that many pods have started

	created, seen int
	left          map[string]string // remaining pods and their last event
	lastProgress  time.Time         // time of the last progress
}

// run continues until all pods are deleted, and fails the test if progress stalls.
func (c *churn) run() {
	c.rig.t.Helper()
	c.left = map[string]string{}
	c.lastProgress = time.Now()
	verified := map[string]bool{}
	for tick := time.NewTicker(interval); ; <-tick.C {
		for len(c.left) < c.parallel && c.more(c.created) {
			name := fmt.Sprintf("churn-%d", c.created)
			c.rig.create(name, c.networks(c.created), withGracePeriod)
			c.left[name] = ""
			c.created++
		}
		c.poll(verified)
		if len(c.left) == 0 && !c.more(c.created) {
			tick.Stop()
			return
		}
		if time.Since(c.lastProgress) > limit {
			for name := range c.left {
				c.left[name] = c.rig.lastEvent(name)
			}
			c.rig.t.Fatalf("%d of %d pods started, then no progress for %v; remaining: %q", c.seen, c.created, limit, c.left)
		}
	}
}

// withGracePeriod sets a grace period, so that the Pod object stays until the kubelet has stopped the pod.
func withGracePeriod(pod *corev1.Pod) { pod.Spec.TerminationGracePeriodSeconds = new(int64(1)) }

// poll verifies and deletes the pods that have started since the last call.
func (c *churn) poll(verified map[string]bool) {
	c.rig.t.Helper()
	pods := c.rig.pods()
	for name := range c.left {
		if pods[name] == nil {
			delete(c.left, name)
			c.lastProgress = time.Now()
		}
	}
	for name, pod := range pods {
		if _, ours := c.left[name]; !ours || verified[name] {
			continue
		}
		switch pod.Status.Phase {
		case corev1.PodRunning:
		case corev1.PodFailed, corev1.PodSucceeded:
			c.rig.t.Fatalf("pod %s ended: %s %s", name, pod.Status.Reason, pod.Status.Message)
		default:
			continue
		}
		verified[name] = true
		c.seen++
		c.lastProgress = time.Now()
		c.rig.hasNetworks(pod, c.links)
		c.rig.delete(name)
		if f := c.at[c.seen]; f != nil {
			f()
		}
	}
}

// hasNetworks checks in the kernel that a pod has eth0 and, if it is annotated, that many more
// interfaces, each with an address.
func (r *rig) hasNetworks(pod *corev1.Pod, more int) {
	r.t.Helper()
	want := []string{"eth0"}
	for n := 1; n <= more && pod.Annotations[networksAnnotation] != ""; n++ {
		want = append(want, fmt.Sprintf("net%d", n))
	}
	links := r.links(pod)
	if got := slices.Sorted(maps.Keys(links)); !slices.Equal(got, want) {
		r.t.Errorf("pod %s runs with %v, want %v", pod.Name, got, want)
	}
	for name, l := range links {
		if len(l.global()) == 0 {
			r.t.Errorf("%s of pod %s has no address", name, pod.Name)
		}
	}
}

// pods returns the test's pods by name.
func (r *rig) pods() map[string]*corev1.Pod {
	r.t.Helper()
	list, err := r.kube.CoreV1().Pods(r.ns).List(r.t.Context(), metav1.ListOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
	all := map[string]*corev1.Pod{}
	for i, p := range list.Items {
		all[p.Name] = &list.Items[i]
	}
	return all
}

// delete deletes a pod and does not wait.
func (r *rig) delete(name string) {
	r.t.Helper()
	if err := r.kube.CoreV1().Pods(r.ns).Delete(r.t.Context(), name, metav1.DeleteOptions{}); err != nil {
		r.t.Fatal(err)
	}
}

// shell runs a script on the node.
func (r *rig) shell(script string) string {
	r.t.Helper()
	out, err := r.node.Exec(r.ctx(), "sh", "-c", script)
	if err != nil {
		r.t.Fatal(err)
	}
	return out
}

// ready returns the node's Ready condition and its message.
func (r *rig) ready(ctx context.Context) (bool, string, error) {
	node, err := r.kube.CoreV1().Nodes().Get(ctx, r.node.Name, metav1.GetOptions{})
	if err != nil {
		return false, "", err
	}
	for _, c := range node.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status == corev1.ConditionTrue, c.Message, nil
		}
	}
	return false, "", errors.New("no condition Ready")
}

// staysReady monitors the node. The returned function stops monitoring and fails the test if the node
// was ever NotReady.
func (r *rig) staysReady() (end func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	seen := map[string]bool{}
	var watching sync.WaitGroup
	watching.Go(func() {
		for tick := time.NewTicker(interval); ; {
			if ready, message, err := r.ready(ctx); err == nil && !ready {
				seen[message] = true
			}
			select {
			case <-ctx.Done():
				tick.Stop()
				return
			case <-tick.C:
			}
		}
	})
	return func() {
		r.t.Helper()
		cancel()
		watching.Wait()
		if len(seen) > 0 {
			r.t.Errorf("the node was not Ready: %q", slices.Sorted(maps.Keys(seen)))
		}
	}
}

// rollout starts a rolling update of the agents.
func (r *rig) rollout() {
	r.t.Helper()
	patch := fmt.Sprintf(`{"spec":{"template":{"metadata":{"annotations":{"e2e":"%d"}}}}}`, time.Now().UnixNano())
	_, err := r.kube.AppsV1().DaemonSets(agentNamespace).Patch(r.t.Context(), agentName, "application/strategic-merge-patch+json", []byte(patch), metav1.PatchOptions{})
	if err != nil {
		r.t.Fatal(err)
	}
}

// rolledOut returns nil once all agents are up to date and ready.
func (r *rig) rolledOut() error {
	ds, err := r.kube.AppsV1().DaemonSets(agentNamespace).Get(context.Background(), agentName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	s := ds.Status
	if s.ObservedGeneration == ds.Generation && s.DesiredNumberScheduled > 0 && s.UpdatedNumberScheduled == s.DesiredNumberScheduled && s.NumberAvailable == s.DesiredNumberScheduled {
		return nil
	}
	return fmt.Errorf("its status is %+v", s)
}

// bridgeNAD creates a NAD for a node-local bridge.
func (r *rig) bridgeNAD(name, bridge, subnet string) {
	r.t.Helper()
	r.nad(name, fmt.Sprintf(`{"cniVersion":"1.0.0","type":"bridge","bridge":%q,"ipam":{"type":"host-local","subnet":%q}}`, bridge, subnet))
}

// has fails the test unless text contains all parts.
func has(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, p := range parts {
		if !strings.Contains(text, p) {
			t.Errorf("no %q in %q", p, text)
		}
	}
}
