// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
)

// TestRestore follows docs/operations/backup.md, with Velero imitated. It also checks which nodes and
// addresses a pod avoids, which needs the same installation.
func TestRestore(t *testing.T) {
	needs(t, twoNodes)
	r := &restoreRig{&zoneRig{newIPAMRig(t)}}
	r.reachWebhooks()
	r.helm("upgrade", "--reset-then-reuse-values", withPolicies, "--set=ipam.enabled=true,services.enabled=true,placement.enabled=true,operator.webhook.enabled=true")
	// A leader exits during a long outage, which would hide a cache that does not recover.
	r.kubectl("patch", "deployment/weft-operator", "--namespace="+agentNamespace, "--type=json", `--patch=[
{"op":"add","path":"/spec/template/spec/containers/0/command/-","value":"--leader-election=false"},
{"op":"add","path":"/spec/template/spec/containers/0/command/-","value":"--look=3s"}]`)
	r.command("kubectl rollout status deployment/weft-operator --namespace=" + agentNamespace)
	r.command("kubectl rollout status daemonset/weft-agent --namespace=" + agentNamespace)
	r.avoidsNodes()
	r.restoresWithoutStatus()
	r.restoresEtcd()
	r.knownAddresses()
	r.placesByZone()
}

type restoreRig struct{ *zoneRig }

func (r *restoreRig) macvlan(name, master, keys string) {
	r.nad(name, `{"cniVersion":"1.0.0","type":"macvlan","master":"`+master+`","ipam":{"type":"weft-ipam",`+keys+`}}`)
}

func (r *restoreRig) avoidsNodes() {
	r.step("a range that starts with both nodes' addresses")
	const keys = `"order":"lowest","ranges":[[{"subnet":"172.31.255.0/24","rangeStart":"172.31.255.11","rangeEnd":"172.31.255.12"},
{"subnet":"172.31.255.0/24","rangeStart":"172.31.255.200"}]]`
	r.macvlan("lan", "mgmt", keys)
	r.macvlan("isolated", "data", keys)
	r.create("on-lan", "lan")
	r.wantIPs(r.running("on-lan"), []string{"172.31.255.200"})
	r.ping(r.get("on-lan"), []string{"172.31.255.12"})
	r.create("apart", "isolated")
	r.wantIPs(r.running("apart"), []string{"172.31.255.11"})
	r.remove("on-lan", "apart")
}

func (r *restoreRig) placesByZone() {
	r.step("only the second node has a range")
	r.setZone(1, "b")
	r.macvlan("zoned", "data", `"ranges":[[{"nodes":{"topology.kubernetes.io/zone":"b"},"use":{"subnet":"10.2.0.0/24"}}]]`)
	pod := r.podSpec("zoned", "zoned", func(p *corev1.Pod) { p.Spec.NodeName = "" })
	r.wait("the webhook", func() error {
		admitted, err := r.kube.CoreV1().Pods(r.ns).Create(r.t.Context(), pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil && admitted.Spec.Affinity == nil {
			err = fmt.Errorf("pod %s has no affinity", pod.Name)
		}
		return err
	})
	r.create("zoned", "zoned", func(p *corev1.Pod) { p.Spec.NodeName = "" })
	r.running("zoned")
	r.remove("zoned")
}

func (r *restoreRig) restoresWithoutStatus() {
	r.step("sticky is turned on for a running pod")
	r.macvlan("data", "data", `"range":"10.50.0.0/16"`)
	lab.Apply(r.t, r.statefulSet(), "--namespace="+r.ns)
	ips := r.ips(r.running("db-0"))
	r.macvlan("data", "data", `"range":"10.50.0.0/16","sticky":true`)
	var backup lease.Claim
	r.wait("the claim's annotation", func() (err error) {
		backup, err = r.store.Claim(r.t.Context(), r.ns, "db-0.net1")
		if err == nil && backup.Annotations["weftnet.github.io/ips"] != ips[0]+"/16" {
			err = fmt.Errorf("got %v, want %s", backup.Annotations, ips)
		}
		return err
	})
	if saved := r.kubectl("get", "addressleases", "--selector=velero.io/exclude-from-backup!=true", "--output=name"); saved != "" {
		r.t.Errorf("Velero would back up %s", saved)
	}
	r.kubectl("delete", "statefulset/db", "--cascade=foreground")
	r.awaitHolders(ips, noLease)

	restore := func(namespace string) {
		c := lease.Claim{Namespace: namespace, Name: backup.Name, Annotations: backup.Annotations, Spec: backup.Spec}
		if _, err := r.store.CreateClaim(r.t.Context(), c); err != nil {
			r.t.Fatal(err)
		}
	}
	r.step("the claim is restored without status and owner")
	restore(r.ns)
	r.awaitHolders(ips, noHolder)
	lab.Apply(r.t, r.statefulSet(), "--namespace="+r.ns)
	r.wantIPs(r.running("db-0"), ips)

	r.step("and into another namespace")
	other := r.at(r.node)
	other.ns = lab.Namespace(r.t)
	restore(other.ns)
	other.create("db-0", r.ns+"/data")
	if got := r.ips(other.running("db-0")); slices.Equal(got, ips) {
		r.t.Errorf("the copy has the original's address %s", got)
	}
	other.remove("db-0")
	other.kubectl("delete", "ipamclaim", backup.Name)

	r.kubectl("annotate", "ipamclaim", backup.Name, "--overwrite", "weftnet.github.io/ips=10.50.0.0")
	r.awaitMessage("10.50.0.0 is excluded")
	r.kubectl("delete", "statefulset/db", "--cascade=foreground")
	r.kubectl("delete", "ipamclaim", backup.Name) // the edit has made it outlive its StatefulSet
	r.awaitHolders(ips, noLease)
}

func (r *restoreRig) statefulSet() string {
	pod := r.podSpec("", "data")
	pod.Labels = map[string]string{"set": "db"}
	pod.Spec.TerminationGracePeriodSeconds = new(int64(1))
	template, _ := json.Marshal(corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec})
	return "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: db}\nspec: {selector: {matchLabels: {set: db}}, template: " + string(template) + "}"
}

const beforeSnapshot = `
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: closed, annotations: {k8s.v1.cni.cncf.io/policy-for: data}}
spec: {podSelector: {matchLabels: {app: server}}, policyTypes: [Ingress]}
---
apiVersion: v1
kind: Service
metadata: {name: all, annotations: {k8s.v1.cni.cncf.io/service-network: data, weftnet.github.io/selector: app}}
spec: {clusterIP: None}`

func (r *restoreRig) restoresEtcd() {
	start := func(name string, node int) *corev1.Pod {
		r.create(name, "data", r.on(node), func(p *corev1.Pod) { p.Labels = map[string]string{"app": name} })
		return r.running(name)
	}
	lab.Apply(r.t, beforeSnapshot, "--namespace="+r.ns)
	server := start("server", 0)
	client := start("client", 1)
	r.serve(server, 80)
	r.awaitVerdict(client, server, false)
	r.awaitEndpoints(server, client)
	if err := r.cp.SnapshotEtcd(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}

	r.step("changes that the restore undoes")
	for i := range 2000 { // the restored cluster does not reach this revision during the test
		if err := r.cp.Store(r.t.Context(), []lab.Stored{{Key: []byte("/filler"), Value: fmt.Append(nil, i)}}); err != nil {
			r.t.Fatal(err)
		}
	}
	r.kubectl("delete", "multi-networkpolicy", "closed")
	r.awaitVerdict(client, server, true)
	r.awaitEndpoints(server, client, start("lost", 1))
	r.macvlan("data", "data", `"range":"10.50.0.0/16","range_start":"10.50.0.1","range_end":"10.50.0.1"`)
	before := r.weftContainers()
	if err := r.cp.RestoreEtcd(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	r.step("etcd is restored")
	r.awaitVerdict(client, server, false)
	r.step("the restored policy is enforced")
	first := start("first", 0)
	second := start("second", 1) // the edited range has only one address
	r.ping(first, r.ips(second))
	r.awaitEndpoints(server, client, first, second)
	r.awaitHolders(r.ips(server), "server")
	if after := r.weftContainers(); after != before {
		r.t.Errorf("Weft's containers changed from %s to %s, want no restart", before, after)
	}
	r.remove("server", "client", "first", "second")
	r.waitForNoLeases()
}

func (r *restoreRig) weftContainers() string {
	return r.kubectl("get", "pods", "--namespace="+agentNamespace, "--selector=app.kubernetes.io/name=weft",
		"--output=jsonpath={.items[*].status.containerStatuses[*].containerID}")
}

func (r *restoreRig) awaitVerdict(from, to *corev1.Pod, allowed bool) {
	r.t.Helper()
	netns := r.serve(from)
	target := netip.MustParseAddrPort(r.ips(to)[0] + ":80")
	r.wait("the policy's verdict", func() error {
		if audit.Reaches(netns, "tcp", target, 3*time.Second) != allowed {
			return fmt.Errorf("want allowed=%t", allowed)
		}
		return nil
	})
}

func (r *restoreRig) awaitEndpoints(pods ...*corev1.Pod) {
	r.t.Helper()
	var want []string
	for _, pod := range pods {
		want = append(want, r.ips(pod)...)
	}
	slices.Sort(want)
	r.wait("the endpoints "+strings.Join(want, " "), func() error {
		list, err := r.kube.DiscoveryV1().EndpointSlices(r.ns).List(r.t.Context(), metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=all"})
		if err != nil {
			return err
		}
		var got []string
		for _, slice := range list.Items {
			for _, e := range slice.Endpoints {
				got = append(got, e.Addresses...)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}
