// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// This follows docs/guides/placement.md on two nodes whose data links have different names.
func TestUnlikeNodes(t *testing.T) {
	needs(t, twoNodes)
	r := newIPAMRig(t)
	nodes := r.cp.Nodes()
	r.withServices()
	r.renameLink(nodes[0], "data", "ens1f0")
	r.renameLink(nodes[1], "data", "enp3s0f1")
	// The API server reaches the webhook through the kube-proxy of the operator's node.
	r.helm("upgrade", "--reset-then-reuse-values", "--set=operator.enabled=true,operator.webhook.enabled=true,ipam.enabled=true,services.enabled=true", `--set=operator.nodeSelector.kubernetes\.io/hostname=`+nodes[0].Name)
	webhook, err := r.cp.Kubectl(t.Context(), "", "get", "service/weft-operator", "--namespace="+agentNamespace, "--output=jsonpath={.spec.clusterIP}")
	if err == nil {
		err = r.cp.Script(t.Context(), fmt.Sprintf("ip route replace %s via %s", webhook, nodes[0].Address))
	}
	if err != nil {
		t.Fatal(err)
	}
	unbound := func(p *corev1.Pod) { p.Spec.NodeName = "" }
	onSecond := func(p *corev1.Pod) { p.Spec.NodeSelector = map[string]string{corev1.LabelHostname: nodes[1].Name} }
	r.follow(manual.Section(t, "guides/placement.md", "Schedule pods where their networks are"))
	r.wait("the operator without placement to stop", func() error {
		if stopping := r.kubectl("get", "pods", "--namespace="+agentNamespace, operatorSelector, "--output=jsonpath={..deletionTimestamp}"); stopping != "" {
			return fmt.Errorf("a replica stops at %s", stopping)
		}
		return nil
	})
	r.follow(manual.Section(t, "guides/placement.md", "Choose the host link per node"))
	_, workloads, _ := strings.Cut(manual.Code(t, "guides/services.md", "kind: StatefulSet"), "---\n")
	r.pullBusybox()
	lab.Apply(t, replaced(t, workloads, "      containers:", "      terminationGracePeriodSeconds: 1\n      containers:"), "--namespace="+r.ns)
	r.kubectl("rollout", "status", "statefulset/db", "--timeout="+r.timeout.String())
	label := "host-link.weftnet.github.io/" + r.ns + ".apps"
	r.labelled(label+"=true", nodes[0].Name+" "+nodes[1].Name)

	r.step("a pod finds db-0 by name, also after it has moved")
	client, first := r.running("client"), r.running("db-0")
	reaches := func(db *corev1.Pod) {
		t.Helper()
		address := r.ips(db)[0]
		r.wait("db-0.db to resolve to "+address, func() error {
			out, err := r.cp.Kubectl(t.Context(), "", "--namespace="+r.ns, "exec", client.Name, "--", "timeout", "10", "wget", "-q", "-O-", "http://db-0.db/")
			if err == nil && strings.TrimSpace(out) != "db-0" {
				err = fmt.Errorf("got %q, want db-0", out)
			}
			if neighbours := r.inNetwork(client, "ip", "neigh", "show", "dev", "net1"); err == nil && !strings.Contains(neighbours, address+" lladdr") {
				err = fmt.Errorf("net1 has the neighbours %q, want %s", neighbours, address)
			}
			return err
		})
	}
	reaches(first)
	r.kubectl("cordon", first.Spec.NodeName)
	r.kubectl("delete", "pod/db-0")
	r.kubectl("rollout", "status", "statefulset/db", "--timeout="+r.timeout.String())
	moved := r.running("db-0")
	r.kubectl("uncordon", first.Spec.NodeName)
	if moved.Spec.NodeName == first.Spec.NodeName {
		t.Fatalf("db-0 is still on %s", first.Spec.NodeName)
	}
	reaches(moved)
	r.weftPrints("enp3s0f1 on "+nodes[1].Name, "doctor", "--cluster")

	r.convertService()
	r.restartKubeletUnder(moved, client, label)

	r.step("no pod is placed on a node without the link")
	r.create("resident", "apps", unbound, onSecond)
	r.running("resident")
	r.renameLink(nodes[1], "enp3s0f1", "other")
	r.labelled(label+"=true", nodes[0].Name)
	r.labelled(label+"=retained", nodes[1].Name)
	for i := range 4 {
		name := fmt.Sprint("free-", i)
		r.create(name, "apps", unbound)
		if got := r.running(name).Spec.NodeName; got != nodes[0].Name {
			t.Errorf("pod %s runs on %s, want %s", name, got, nodes[0].Name)
		}
	}
	r.kubectl("delete", "statefulset/db", "pod/resident", "pod/client", "--cascade=foreground")
	r.labelled(label, nodes[0].Name)
	r.create("pending", "apps", unbound, onSecond)
	r.weftPrints(label, "explain", "pod", r.ns+"/pending")
	r.weftPrints("matches no link, or several, on "+nodes[1].Name, "doctor", "--cluster")
	r.create("bound", "apps", r.on(1))
	r.event("bound", "matches no link of the node", "other")
	if _, err := r.cp.Kubectl(t.Context(), "", "label", "node", nodes[0].Name, "a=b", "--as=system:serviceaccount:"+agentNamespace+":weft-operator"); !strings.Contains(fmt.Sprint(err), "only the host-link labels") {
		t.Errorf("the operator sets another label: got %v, want a refusal", err)
	}

	r.step("explain names a pod that was admitted while no operator ran")
	r.helm("upgrade", "--reset-then-reuse-values", "--set=placement.failurePolicy=Ignore")
	operator := func(args ...string) {
		t.Helper()
		if _, err := r.cp.Kubectl(t.Context(), "", append(args, "--namespace="+agentNamespace)...); err != nil {
			t.Fatal(err)
		}
	}
	operator("scale", "deployment/weft-operator", "--replicas=0")
	operator("delete", "pods", "--selector=app.kubernetes.io/component=operator")
	r.create("unplaced", "apps", unbound, onSecond)
	r.weftPrints("Cause: NotPlaced", "explain", "pod", r.ns+"/unplaced")
	r.weftPrints("Cause: MasterMissing", "explain", "pod", r.ns+"/bound")
	operator("scale", "deployment/weft-operator", "--replicas=1")

	r.step("the pods start once the link exists")
	r.renameLink(nodes[1], "other", "ens1f0")
	r.ping(r.running("free-0"), r.ips(r.running("pending")))
	r.ping(r.running("free-0"), r.ips(r.running("bound")))
	r.kubectl("delete", "pods", "--all")
	r.deleteNAD("apps")
	r.labelled(label, "")
}

// convertService replaces a Service's selector with the annotations, and follows the advice of its event.
func (r *ipamRig) convertService() {
	r.step("a Service that had a selector is recreated")
	const converted = `{apiVersion: v1, kind: Service, spec: {clusterIP: None, ports: [{port: 80}]},
  metadata: {name: old, annotations: {k8s.v1.cni.cncf.io/service-network: apps, weftnet.github.io/selector: app=db}}}`
	db := r.running("db-0")
	resolves := func(want string) {
		r.t.Helper()
		r.wait("the endpoints "+want, func() error {
			if got := r.kubectl("get", "endpointslices", "--selector=kubernetes.io/service-name=old", "--output=jsonpath={..addresses[*]}"); got != want {
				return fmt.Errorf("got %q", got)
			}
			return nil
		})
	}
	lab.Apply(r.t, "{apiVersion: v1, kind: Service, metadata: {name: old}, spec: {clusterIP: None, ports: [{port: 80}], selector: {app: db}}}", "--namespace="+r.ns)
	resolves(db.Status.PodIP)
	lab.Apply(r.t, converted, "--namespace="+r.ns)
	r.wait("the event LeftoverEndpoints", func() error {
		if got := r.kubectl("get", "events", "--field-selector=reason=LeftoverEndpoints"); !strings.Contains(got, "delete the Service and create it again") {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
	r.kubectl("delete", "service/old")
	lab.Apply(r.t, converted, "--namespace="+r.ns)
	resolves(r.ips(db)[0])
}

// restartKubeletUnder restarts the kubelet of a placed pod while its NAD has no host-link annotation.
func (r *ipamRig) restartKubeletUnder(pod, client *corev1.Pod, label string) {
	r.step("a kubelet restart kills a pod whose label is gone, but no placed pod")
	nodes := r.cp.Nodes()
	node := nodes[slices.IndexFunc(nodes, func(n *lab.Node) bool { return n.Name == pod.Spec.NodeName })]
	r.kubectl("label", "node", node.Name, "control=true")
	r.create("control", "", func(p *corev1.Pod) { p.Spec.NodeName, p.Spec.NodeSelector = "", map[string]string{"control": "true"} })
	r.running("control")
	r.kubectl("label", "node", node.Name, "control-")
	links := r.kubectl("get", "nad/apps", `--output=jsonpath={.metadata.annotations.weftnet\.github\.io/host-link}`)
	r.kubectl("annotate", "nad/apps", "weftnet.github.io/host-link-")
	r.labelled(label+"=true", "")
	r.restartKubelet(node)
	r.kubectl("wait", "pod/control", "--for=jsonpath={.status.reason}=NodeAffinity", "--timeout="+r.timeout.String())
	r.ping(client, r.ips(pod))
	if now := r.running(pod.Name); now.UID != pod.UID || now.Status.ContainerStatuses[0].ContainerID != pod.Status.ContainerStatuses[0].ContainerID {
		r.t.Errorf("pod %s was replaced or restarted: %+v", pod.Name, now.Status)
	}
	r.kubectl("annotate", "nad/apps", "weftnet.github.io/host-link="+links)
	r.labelled(label+"=true", nodes[0].Name+" "+nodes[1].Name)
}

// renameLink renames a link of a node until the test ends.
func (r *rig) renameLink(node *lab.Node, from, to string) {
	r.t.Helper()
	rename := func(from, to string) {
		if _, err := node.Exec(r.ctx(), "sh", "-ec", "ip link set "+from+" down; ip link set "+from+" name "+to+" up"); err != nil {
			r.t.Error(err)
		}
	}
	rename(from, to)
	r.t.Cleanup(func() { rename(to, from) })
}

// labelled waits until exactly the nodes in want, which are separated by spaces, have a label.
func (r *rig) labelled(label, want string) {
	r.t.Helper()
	r.wait("the label "+label, func() error {
		if got := r.kubectl("get", "nodes", "--selector="+label, "--output=jsonpath={.items[*].metadata.name}"); got != want {
			return fmt.Errorf("is on %q, want %q", got, want)
		}
		return nil
	})
}

func (r *ipamRig) weftPrints(want string, args ...string) {
	r.t.Helper()
	r.wait("weft "+strings.Join(args, " "), func() error {
		out, _ := exec.CommandContext(r.t.Context(), r.cli, append(args, "--kubeconfig", r.cp.Kubeconfig)...).CombinedOutput() // a finding makes it fail
		if !strings.Contains(strings.Join(strings.Fields(string(out)), " "), want) {
			return fmt.Errorf("got %s, want %q", out, want)
		}
		return nil
	})
}
