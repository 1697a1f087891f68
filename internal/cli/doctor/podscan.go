// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/podsandbox"
	"github.com/weftnet/weft/internal/kube/rest"
)

// A podScan is what the checks need of the cluster's pods, which are listed once. It is empty if that list fails.
type podScan struct {
	withNetworks []rest.Object
	addresses    *get.AddressList
	sandboxes    sandboxes
	agentNodes   []string // for which the DaemonSet has created a pod, scheduled or not
	unreadyDHCP  []daemonPod
}

func (d *ClusterDoctor) scanPods(ctx context.Context) podScan {
	var scan podScan
	addresses, err := get.Addresses(ctx, d.api, "", func(pod *corev1.Pod) {
		scan.sandboxes.add(pod)
		if isAgent(pod) && d.HasAgentIn(pod.Namespace) {
			scan.agentNodes = append(scan.agentNodes, targetNode(pod))
		}
		if isUnreadyDHCP(pod) && d.HasAgentIn(pod.Namespace) {
			scan.unreadyDHCP = append(scan.unreadyDHCP, daemonPod{pod.Namespace, pod.Name, pod.Spec.NodeName})
		}
		if cluster.NeedsNetworks(pod) {
			scan.withNetworks = append(scan.withNetworks, cluster.ObjectOf(pod))
		}
	})
	if err != nil {
		d.Skip("pods: %v", err)
		d.Skip("duplicate addresses: %v", err)
		return podScan{}
	}

	scan.addresses = addresses
	return scan
}

// sandboxes says where the container runtime starts pods, and which pods wait for it.
type sandboxes struct {
	lastStart map[string]time.Time // by node
	waiting   []waitingPod
}

// A waitingPod has no sandbox, or is being deleted.
type waitingPod struct {
	namespace, name, node string
	uid                   types.UID
	unstarted             bool // it is Pending, and has no address
}

func (s *sandboxes) add(pod *corev1.Pod) {
	node := pod.Spec.NodeName
	if node == "" || pod.Spec.HostNetwork || facts.Finished(pod.Status.Phase) {
		return
	}
	if s.lastStart == nil {
		s.lastStart = map[string]time.Time{}
	}

	hasSandbox := podsandbox.Exists(pod)
	if at := cluster.PodCondition(pod, corev1.PodReadyToStartContainers).LastTransitionTime; hasSandbox && at.After(s.lastStart[node]) {
		s.lastStart[node] = at.Time
	}
	if !hasSandbox || pod.DeletionTimestamp != nil {
		unstarted := pod.Status.Phase == corev1.PodPending && pod.Status.PodIP == ""
		s.waiting = append(s.waiting, waitingPod{namespace: pod.Namespace, name: pod.Name, node: node, uid: pod.UID, unstarted: unstarted})
	}
}
