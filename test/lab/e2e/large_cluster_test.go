// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/realistic"
)

func TestLargeCluster(t *testing.T) {
	needs(t, muchTime)
	r := &brokenRig{rig: newRig(t), cli: lab.Program(t, "weft")}
	c := realistic.Cluster{Pods: 10_000, Network: r.ns + "/data"}
	r.storePods(c.Pods, func(i int) *corev1.Pod { return realistic.Pod(c.Pod(i)) })
	r.nad("data", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"host-local","subnet":"10.64.0.0/12"}}`)
	r.installChart("--set=services.enabled=true,ipam.enabled=true,placement.enabled=true,policy.enabled=true,networkDriver.enabled=true")

	for _, gates := range []string{"WatchList=false", "WatchList=true"} {
		r.must(r.cp.SetFlag(r.ctx(), lab.APIServer, "--feature-gates", gates))
		r.kubectl("delete", "pods", "--namespace="+agentNamespace, operatorSelector)
		r.publishAll(c)

		const state = "--output=jsonpath={.items[*].spec.containers[0].resources.limits.memory} {.items[*].status.containerStatuses[0].restartCount}"
		if got, want := r.kubectl("get", "pods", "--namespace="+agentNamespace, operatorSelector, state), "512Mi 512Mi 0 0"; got != want {
			t.Errorf("with %s, the operators' limits and restarts are %q, want %q", gates, got, want)
		}
		r.step("%s: %s", gates, r.shell("for pid in $(pidof weft-operator); do grep VmHWM /proc/$pid/status; done"))
	}

	r.says(0, "doctor --cluster", "1000 pods with secondary networks, all attached")
	r.says(1, "get pods -A --as=nobody", `403 Forbidden: pods is forbidden: User "nobody" cannot list`)
}

const operatorSelector = "--selector=app.kubernetes.io/component=operator"

// storePods adds pods that exist only in the API server, on nodes that do not exist, until the test ends.
func (r *rig) storePods(count int, podOf func(int) *corev1.Pod) {
	r.must(r.cp.SetFlag(r.ctx(), lab.ControllerManager, "--controllers", "*,-pod-garbage-collector-controller"))
	r.t.Cleanup(func() {
		r.must(r.cp.Erase(r.ctx(), "/registry/pods/"+r.ns+"/"))
		r.must(r.cp.SetFlag(r.ctx(), lab.ControllerManager, "--controllers", "*"))
	})

	asStored := scheme.Codecs.EncoderForVersion(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), corev1.SchemeGroupVersion)
	stored := make([]lab.Stored, count)
	for i := range stored {
		pod := podOf(i)
		pod.Namespace = r.ns
		value, err := runtime.Encode(asStored, pod)
		r.must(err)
		stored[i] = lab.Stored{Key: []byte("/registry/pods/" + r.ns + "/" + pod.Name), Value: value}
	}
	r.must(r.cp.Store(r.ctx(), stored))
}

// publishAll creates a Service for all pods on the network, and waits for its endpoints.
func (r *rig) publishAll(c realistic.Cluster) {
	service := realistic.Service(c.NetworkService(r.ns))
	service.Name, service.GenerateName = "", "attached-"
	service.Spec.PublishNotReadyAddresses = true // includes pods without a Node
	service, err := r.kube.CoreV1().Services(r.ns).Create(r.ctx(), service, metav1.CreateOptions{})
	r.must(err)

	r.kubectl("rollout", "status", "--namespace="+agentNamespace, "deployment/weft-operator", "--timeout=3m")
	r.wait("the endpoints", func() error {
		addresses := r.kubectl("get", "endpointslices", "--selector=kubernetes.io/service-name="+service.Name, "--output=jsonpath={..addresses[0]}")
		if got := len(strings.Fields(addresses)); got != c.Attached() {
			return fmt.Errorf("got %d, want %d", got, c.Attached())
		}
		return nil
	})
}
