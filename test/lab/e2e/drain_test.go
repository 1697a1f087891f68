// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
)

// reachWebhooks lets the API server dial the endpoints of a Service itself, as that of a managed cluster does.
func (r *rig) reachWebhooks() {
	const flag = "--enable-aggregator-routing"
	r.must(r.cp.SetFlag(r.ctx(), lab.APIServer, flag, "true"))
	r.t.Cleanup(func() { r.must(r.cp.SetFlag(r.ctx(), lab.APIServer, flag, "false")) })
}

// reachWebhooksByClusterIP sends the API server's calls through the node's kube-proxy, as in a cluster of kubeadm.
func (r *rig) reachWebhooksByClusterIP() {
	r.withServices()

	family := lab.Families[0]
	route := family.Services + " via " + r.node.AddressIn(family)
	r.must(r.cp.Script(r.ctx(), "ip route add "+route))
	r.t.Cleanup(func() { r.must(r.cp.Script(r.ctx(), "ip route delete "+route)) })
}

// onHostLink returns a NAD whose pods placement gives an affinity.
func onHostLink(name, link string) string {
	return fmt.Sprintf(`
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: %s, annotations: {weftnet.github.io/host-link: %s}}
spec: {config: '{"cniVersion":"1.0.0","type":"macvlan","ipam":{}}'}`, name, link)
}

// withPlacement installs the chart and the NAD data, and waits until the webhook places its pods.
func (r *rig) withPlacement(flags ...string) {
	r.installChart(append(flags, "--set=placement.enabled=true")...)
	lab.Apply(r.t, onHostLink("data", "data"), "--namespace="+r.ns)
	r.wait("the webhook", r.admitsWithPlacement)
}

func (r *rig) admitsWithPlacement() error {
	pod := r.podSpec("probe", "data", func(p *corev1.Pod) { p.Spec.NodeName = "" })
	pod, err := r.kube.CoreV1().Pods(r.ns).Create(r.ctx(), pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err == nil && pod.Spec.Affinity == nil {
		return errors.New("a pod was admitted without placement")
	}
	return err
}

// From the second drain on, the drained node has both replicas.
func TestDrainsAdmitNoPodWithoutPlacement(t *testing.T) {
	needs(t, twoNodes)
	const drains = 20
	r := newRig(t)
	r.reachWebhooks()
	r.withPlacement()

	r.placesAStreamOfPods(true, func() {
		for i := range drains {
			node := r.cp.Nodes()[i%2].Name
			out := r.kubectl("drain", node, "--ignore-daemonsets", "--timeout=3m")
			r.kubectl("uncordon", node)
			if !strings.Contains(out, "pod/weft-operator") {
				t.Errorf("drain %d evicted no replica, want at least one:\n%s", i+1, out)
			}
		}
	})
}

func TestOnlyNodeCanBeDrained(t *testing.T) {
	needs(t, muchTime)
	r := &brokenRig{rig: newRig(t), cli: lab.Program(t, "weft")}
	if len(r.cp.Nodes()) > 1 {
		t.Skip("needs NODES=1, because the replicas must have no other node to move to")
	}
	drain := func() {
		defer r.kubectl("uncordon", r.node.Name)
		r.kubectl("drain", r.node.Name, "--ignore-daemonsets", "--timeout=2m")
	}

	r.installChart("--set=ipam.enabled=true,operator.webhook.enabled=false")
	drain()

	r.helm("upgrade", "--reset-then-reuse-values", "--set=services.enabled=true")
	r.says(0, "doctor --cluster", "operator.replicas=1")
	r.helm("upgrade", "--reset-then-reuse-values", "--set=operator.replicas=1")
	r.awaitQuietDoctor()
	drain()
}

// Both tools create a NAD after the workloads.
func TestPodsArePlacedByTheNADOfTheirChart(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.reachWebhooks()
	r.withPlacement()

	for i := range 8 {
		name := fmt.Sprint("app", i)
		dir := filepath.Join(r.cp.Dir, name)
		r.must(os.CopyFS(dir, fstest.MapFS{
			"Chart.yaml":         {Data: []byte("{apiVersion: v2, name: app, version: 1.0.0}")},
			"kustomization.yaml": {Data: []byte("resources: [templates/all.yaml]")},
			"templates/all.yaml": {Data: []byte(statefulSet(name, name, "nowhere") + "\n---" + onHostLink(name, "data"))},
		}))
		if i%2 == 0 {
			r.kubectl("apply", "-k", dir)
		} else {
			_, err := r.cp.Helm(t.Context(), "install", name, dir, "--namespace="+r.ns)
			r.must(err)
		}

		r.kubectl("wait", "--for=create", "pod/"+name+"-0")
		if r.get(name+"-0").Spec.Affinity == nil {
			t.Errorf("the pod of %s has no affinity, want that of its NAD", name)
		}
	}
}

// A Node without a kubelet, and without room for pods, stands in for Fargate's.
func TestFargateNodeStallsNoRollout(t *testing.T) {
	needs(t, muchTime)
	r := &brokenRig{rig: newRig(t), cli: lab.Program(t, "weft")}
	r.installChart()
	lab.Apply(t, "---\n{apiVersion: v1, kind: Node, metadata: {name: fargate, labels: {kubernetes.io/os: linux, eks.amazonaws.com/compute-type: fargate}}}")
	defer r.kubectl("delete", "node/fargate")

	out := r.says(0, "doctor --cluster", "no agent can run on fargate")
	r.helm("upgrade", "--set-json="+regexp.MustCompile(`agent.affinity=[^']+`).FindString(out))
	r.wait("the rollout", r.rolledOut)
	r.awaitQuietDoctor()
}
