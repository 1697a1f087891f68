// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/wake"
	"github.com/weftnet/weft/test/lab"
)

// A replicaEnd is a way in which an operator replica, or its certificate, ends.
type replicaEnd struct {
	name    string
	planned bool
	// One of these is set. The API server talks to one replica, so each replica ends in turn.
	each func(*rig, *corev1.Pod)
	both func(*rig)
}

func TestPlacementSurvivesTheEndOfAReplica(t *testing.T) {
	needs(t, muchTime)

	t.Run("Ignore", func(t *testing.T) {
		r := newRig(t)
		r.reachWebhooksByClusterIP()
		r.withPlacement("--set=placement.failurePolicy=Ignore")

		r.endReplicasInEveryWay((*rig).placesAStreamOfPods)
	})

	// This route is the worse one: since Kubernetes 1.37, each call goes to a random endpoint, even to a dead one.
	t.Run("Fail", func(t *testing.T) {
		r := newRig(t)
		r.reachWebhooks()
		r.withPlacement()

		r.endReplicasInEveryWay((*rig).placesAGrowingDeployment)
	})
}

// endReplicasInEveryWay has a subtest for each way. check must call end.
func (r *rig) endReplicasInEveryWay(check func(r *rig, planned bool, end func())) {
	for _, end := range []replicaEnd{
		{name: "eviction", planned: true, each: (*rig).evictReplica},
		{name: "kill", each: (*rig).killReplica},
		{name: "rollout", planned: true, both: (*rig).rollOutOperator},
		{name: "hang", each: (*rig).hangReplica},
		{name: "deleted Secret", planned: true, both: (*rig).renewCertificate},
	} {
		r.t.Run(end.name, func(t *testing.T) {
			r := r.at(r.node)
			r.t = t
			r.timeout = 2 * limit // a renewal takes three minutes

			leader, standby := r.replicas()
			if end.both != nil {
				check(r, end.planned, func() { end.both(r) })
				return
			}
			for _, replica := range []*corev1.Pod{leader, standby} {
				check(r, end.planned, func() { end.each(r, replica) })
				r.replicas()
			}
		})
	}
}

// repeatDuring calls step after each pause, for as long as f runs.
func (r *rig) repeatDuring(f func(), pause time.Duration, step func()) {
	repeating, stop := context.WithCancel(r.t.Context())
	var group sync.WaitGroup
	defer group.Wait()
	defer stop()

	group.Go(func() {
		for wake.Pause(repeating, pause) {
			step()
		}
	})
	f()
}

// placesAStreamOfPods submits one pod at a time, for which the API server needs one connection.
func (r *rig) placesAStreamOfPods(planned bool, end func()) {
	r.wait("the webhook", r.admitsWithPlacement)

	var results strings.Builder // a dot for a placed pod, and an X for another
	r.repeatDuring(end, 50*time.Millisecond, func() {
		if err := r.admitsWithPlacement(); err != nil {
			r.step("%v", err)
			results.WriteByte('X')
			return
		}
		results.WriteByte('.')
	})
	r.step("%d of %d pods missed placement", strings.Count(results.String(), "X"), results.Len())

	if planned {
		assert.Regexp(r.t, `^\.+$`, results.String(), "no pod may miss placement")
		return
	}
	assert.Regexp(r.t, `^\.*X*\.+$`, results.String(), "the API server must stay with the replica that has answered")
}

// placesAGrowingDeployment uses pods that fit no node, because only their admission matters.
func (r *rig) placesAGrowingDeployment(planned bool, end func()) {
	w := workload{name: "web", networks: "data", node: "nowhere", replicas: 1}
	const header = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n  selector: {matchLabels: {app: web}}"
	r.kubectl("delete", "events", "--field-selector=reason=FailedCreate")
	lab.Apply(r.t, header+w.podTemplate("Always", "true"), "--namespace="+r.ns)
	defer r.kubectl("delete", "deployment", "web", "--cascade=foreground")

	r.repeatDuring(end, 500*time.Millisecond, func() {
		w.replicas++
		patch := fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, w.replicas)
		_, err := r.kube.AppsV1().Deployments(r.ns).Patch(r.ctx(), "web", types.MergePatchType, patch, metav1.PatchOptions{})
		assert.NoError(r.t, err)
	})

	r.wait("all pods of the Deployment", func() error {
		if got := len(r.pods()); got != w.replicas {
			return fmt.Errorf("it has %d of %d", got, w.replicas)
		}
		return nil
	})
	for name, pod := range r.pods() {
		assert.NotNil(r.t, pod.Spec.Affinity, "the affinity of %s", name)
	}
	if planned {
		assert.Empty(r.t, r.kubectl("get", "events", "--field-selector=reason=FailedCreate", "--output=jsonpath={.items[*].message}"))
	}
	r.step("the Deployment has its %d pods", w.replicas)
}

func (r *rig) evictReplica(pod *corev1.Pod) {
	eviction := &policyv1.Eviction{Name: pod.Name}
	r.wait("the disruption budget", func() error { return r.kube.CoreV1().Pods(agentNamespace).EvictV1(r.ctx(), eviction) })
	r.replicas()
}

func (r *rig) rollOutOperator() {
	r.kubectl("rollout", "restart", "deployment", operatorName, "--namespace="+agentNamespace)
	r.kubectl("rollout", "status", "deployment", operatorName, "--namespace="+agentNamespace, "--timeout=3m")
	r.replicas()
}

func (r *rig) killReplica(pod *corev1.Pod) {
	r.signalReplica(pod, syscall.SIGKILL)
	r.awaitFailure(pod)
	r.replicas()
}

func (r *rig) hangReplica(pod *corev1.Pod) {
	pid := r.signalReplica(pod, syscall.SIGSTOP)
	r.awaitFailure(pod)
	r.must(syscall.Kill(pid, syscall.SIGKILL)) // as its liveness probe would, a minute later
	r.replicas()
}

// renewCertificate follows the manual, and waits until the old certificate is no longer trusted.
func (r *rig) renewCertificate() {
	secrets := r.kube.CoreV1().Secrets(agentNamespace)
	old, err := secrets.Get(r.ctx(), "weft-operator-certificate", metav1.GetOptions{})
	r.must(err)

	r.must(secrets.Delete(r.ctx(), old.Name, metav1.DeleteOptions{}))

	r.wait("the old certificate to be withdrawn", func() error {
		hooks, err := r.kube.AdmissionregistrationV1().MutatingWebhookConfigurations().Get(r.ctx(), operatorName, metav1.GetOptions{})
		if err == nil && bytes.Contains(hooks.Webhooks[0].ClientConfig.CABundle, old.Data[corev1.TLSCertKey]) {
			return errors.New("the CA bundle has it")
		}
		return err
	})
	r.replicas()
}
