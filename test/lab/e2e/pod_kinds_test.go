// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/test/lab"
)

// newPolicyChartRig installs policies and hot-plug, the network local on lost0, and the policy onlyWeb.
func newPolicyChartRig(t *testing.T) *manualRig {
	t.Helper()
	r := newChartRig(t)
	r.helm("install", withPolicies, "--set=upkeep.enabled=true,operator.enabled=false")
	r.agentReady()
	r.createMaster()
	t.Cleanup(r.deleteMaster)
	r.nad("local", `{"cniVersion":"1.0.0","type":"macvlan","master":"lost0","ipam":{"type":"host-local","subnet":"10.59.0.0/24"}}`)
	lab.Apply(t, onlyWeb, "--namespace="+r.ns)
	return r
}

func labelledByName(pod *corev1.Pod) { pod.Labels = map[string]string{"app": pod.Name} }

// After the kubelet has replaced its mirror pod, a static pod has its network-status and follows its policy.
func TestStaticPod(t *testing.T) {
	needs(t, muchTime)
	r := newPolicyChartRig(t)
	static := r.podSpec("db", "local", labelledByName)
	static.APIVersion, static.Kind = "v1", "Pod"
	r.write("/tmp/db.json", r.json(static))
	r.shell("mkdir -p /etc/kubernetes/manifests && mv /tmp/db.json /etc/kubernetes/manifests")
	t.Cleanup(func() { r.shell("rm /etc/kubernetes/manifests/db.json") })
	r.create("web", "local", labelledByName)
	r.create("guest", "local", labelledByName)
	web, guest, mirror := r.running("web"), r.running("guest"), r.running("db-"+r.node.Name)
	static.UID = types.UID(mirror.Annotations[corev1.MirrorPodAnnotationKey])
	r.serve(static, 80, 81)
	address := r.address(static, "net1", "10.59.0.")
	r.awaitAccess(web, address, true)
	r.awaitAccess(guest, address, false)

	hangUp := r.keepTalking(web, static, address)
	r.kubectl("delete", "pod", mirror.Name, "--wait=false")
	r.wait("a new mirror pod", func() error {
		if now := r.pods()[mirror.Name]; now == nil || now.UID == mirror.UID {
			return errors.New("the kubelet has not created it")
		}
		return nil
	})
	r.hasStatus(mirror.Name, 2)
	r.awaitAccess(guest, address, false)
	if err := hangUp(); err != nil {
		t.Errorf("the allowed peer's connection broke: %v", err)
	}

	lab.Apply(t, strings.Replace(onlyWeb, "app: web", "app: guest", 1), "--namespace="+r.ns)
	r.awaitAccess(guest, address, true)
	r.awaitAccess(web, address, false)
	if warnings := r.kubectl("get", "events", "--field-selector=type=Warning,source=weft", "--output=jsonpath={..message}"); warnings != "" {
		t.Errorf("Weft warns: %s", warnings)
	}
}

// Pods with hostUsers false get their networks, a default route, policies, hot-plug and repair.
func TestUserNamespaces(t *testing.T) {
	needs(t, muchTime)
	r := newPolicyChartRig(t)
	for _, name := range []string{"db", "web", "guest"} {
		r.create(name, `[{"name":"local","default-route":["`+lossGateway+`"]}]`, labelledByName, func(pod *corev1.Pod) { pod.Spec.HostUsers = new(false) })
	}
	db, web, guest := r.running("db"), r.running("web"), r.running("guest")
	if users := r.exec("db", "cat", "/proc/self/uid_map"); strings.Fields(users)[1] == "0" {
		t.Fatalf("the pod has the host's users: %s", users)
	}
	r.serve(db, 80, 81)
	address := r.address(db, "net1", "10.59.0.")
	works := func() {
		t.Helper()
		r.awaitAccess(web, address, true)
		r.awaitAccess(guest, address, false)
		r.awaitAccess(guest, db.Status.PodIP, true)
		r.prints("kubectl exec db -- ip route", "default via "+lossGateway+" dev net1…")
	}
	works()

	r.deleteMaster()
	r.hasLinks("db")
	r.createMaster()
	works()

	r.setNetworks("web", "")
	r.hasLinks("web")
	r.setNetworks("web", "local@data0")
	r.hasLinks("web", "data0")
	works()
}
