// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const operatorName = "weft-operator"

var operatorPods = metav1.ListOptions{LabelSelector: "app.kubernetes.io/component=operator"}

func isServing(pod corev1.Pod) bool {
	ready := func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue }
	return pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.Conditions, ready)
}

// replicas waits until the operator has two pods, both are ready, and one leads.
func (r *rig) replicas() (leader, standby *corev1.Pod) {
	r.t.Helper()
	start := time.Now()
	r.wait("a leader and a standby", func() error {
		lease, err := r.kube.CoordinationV1().Leases(agentNamespace).Get(r.ctx(), operatorName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if !lease.Spec.RenewTime.After(start) {
			return errors.New("no replica has renewed the lease")
		}

		pods, err := r.kube.CoreV1().Pods(agentNamespace).List(r.ctx(), operatorPods)
		if err != nil {
			return err
		}
		leader, standby = nil, nil
		for _, pod := range pods.Items {
			switch {
			case !isServing(pod) || programPID(&pod, operatorName) == 0:
				return fmt.Errorf("%s is not ready", pod.Name)
			case strings.HasPrefix(*lease.Spec.HolderIdentity, pod.Name):
				leader = &pod
			default:
				standby = &pod
			}
		}
		if leader == nil || len(pods.Items) != 2 {
			return fmt.Errorf("there are %d pods, and the lease names %q", len(pods.Items), *lease.Spec.HolderIdentity)
		}
		return nil
	})
	return leader, standby
}

// signalReplica returns the host PID of the process that got the signal.
func (r *rig) signalReplica(pod *corev1.Pod, s syscall.Signal) int {
	r.t.Helper()
	pid := programPID(pod, operatorName)
	if pid == 0 {
		r.t.Fatalf("%s has no process", pod.Name)
	}

	r.must(syscall.Kill(pid, s))
	return pid
}

// awaitFailure waits until Kubernetes has noticed that a replica does not answer.
func (r *rig) awaitFailure(replica *corev1.Pod) {
	r.t.Helper()
	r.wait(replica.Name+" to be unready or restarted", func() error {
		now, err := r.kube.CoreV1().Pods(agentNamespace).Get(r.ctx(), replica.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}

		restarted := now.Status.ContainerStatuses[0].RestartCount > replica.Status.ContainerStatuses[0].RestartCount
		if isServing(*now) && !restarted {
			return errors.New("it counts as ready")
		}
		return nil
	})
}
