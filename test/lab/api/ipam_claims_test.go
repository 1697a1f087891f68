// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

const stickyPool = `"range":"10.0.0.5-10.0.0.5/24","sticky":true`

func (r *ipamRig) applyNetwork(keys string) {
	lab.Apply(r.t, fmt.Sprintf("---\n"+`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {namespace: %s, name: data}, spec: {config: %q}}`,
		r.namespace, leaseNetwork(keys)))
}

// TestIPAMRestore follows "With kubectl" in docs/operations/backup.md.
func TestIPAMRestore(t *testing.T) {
	r := newIPAMRig(t)
	cp := lab.Cluster(t)
	r.applyNetwork(stickyPool)
	a := r.allocator("a")
	req := r.request(stickyPool, "")
	first := r.pod("web-0", "StatefulSet", "old")
	r.gets("10.0.0.5/24", a, first, req)
	backup, err := cp.Kubectl(t.Context(), "", "get", "ipamclaims", "--namespace="+r.namespace, "--output=json")
	r.must(err)
	r.release(a, first)
	r.deletePod(first)
	r.kubectl("delete", "ipamclaims,addressleases", "--all", "--namespace="+r.namespace)

	var list struct {
		metav1.TypeMeta

		Items []lease.Claim `json:"items"`
	}
	r.must(json.Unmarshal([]byte(backup), &list))
	for i := range list.Items {
		c := &list.Items[i]
		c.UID = ""
		c.ResourceVersion = ""
		c.OwnerReferences = nil
	}
	restore, err := json.Marshal(list)
	r.must(err)
	for _, command := range []string{"create -f -", "replace --subresource=status -f -"} {
		_, err = cp.Kubectl(t.Context(), string(restore), strings.Fields(command)...)
		r.must(err)
	}
	operate(t, "--enable-ipam", "--look=200ms", "--lease=30s").ready()
	eventually.NoError(t, "the restored claim's lease", func() error { return r.count("", 1) })
	_, err = r.allocate(r.allocator("b"), r.pod("other", "Job", "job"), req)
	r.fails(err, lease.ErrFull)
	r.gets("10.0.0.5/24", a, r.pod("web-0", "StatefulSet", "new"), req)
}

func TestIPAMOperatorPreparesEarlierObjectsForBackups(t *testing.T) {
	r := newIPAMRig(t)
	r.stoppedReplica()
	r.kubectl("label", "addressleases", "--all", "velero.io/exclude-from-backup-")
	foreign := r.claim("another-plugin")
	foreign.Status.IPs = []string{"10.9.0.1/24"}
	r.must(r.admin.UpdateClaim(t.Context(), foreign))
	operate(t, "--enable-ipam", "--look=200ms", "--lease=30s").ready()
	inTime(t, "the lease's label", func() error {
		leases, err := r.admin.List(t.Context(), "")
		if err == nil && (len(leases) != 1 || leases[0].Labels["velero.io/exclude-from-backup"] != "true") {
			err = fmt.Errorf("got %v", leases)
		}
		return err
	})
	for name, want := range map[string]string{"owner-0.net1": "10.0.0.5/24", foreign.Name: ""} {
		c, err := r.admin.Claim(t.Context(), r.namespace, name)
		if err != nil || c.Annotations["weftnet.github.io/ips"] != want || len(c.Status.IPs) != 1 {
			t.Errorf("got %+v, %v; want its status, and the annotation %q", c, err, want)
		}
	}
}

// The operator must not undo an orphaning delete that has reached the claim before the pod.
func TestIPAMOperatorAdoptsClaimsOfLiveStatefulSets(t *testing.T) {
	r := newIPAMRig(t)
	cp := lab.Cluster(t)
	r.node("a", nil)
	a := r.allocator("a")
	req := r.request(`"range":"10.0.0.0/24","sticky":true`, "")

	uids := map[string]types.UID{}
	for _, name := range []string{"deleting", "live"} { // the operator visits their claims in this order
		lab.Apply(t, fmt.Sprintf("---\n"+`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %s, finalizers: [example.com/keep]}, spec: {replicas: 0,
  selector: {matchLabels: {app: none}}, template: {metadata: {labels: {app: none}}, spec: {containers: [{name: main, image: none}]}}}}`, name), "--namespace="+r.namespace)
		t.Cleanup(func() {
			r.kubectl("patch", "statefulset", name, "--namespace="+r.namespace, "--type=merge", `--patch={"metadata":{"finalizers":null}}`)
		})
		set, err := r.kube.AppsV1().StatefulSets(r.namespace).Get(t.Context(), name, metav1.GetOptions{})
		r.must(err)
		uids[name] = set.UID
		pod := r.pod(name+"-0", "Job", "job")
		_, err = r.admin.CreateClaim(t.Context(), lease.Claim{
			Namespace: r.namespace, Name: pod.Name + ".net1",
			Spec: lease.ClaimSpec{Network: "data", Interface: "net1"},
		})
		r.must(err)
		_, err = r.allocate(a, pod, req)
		r.must(err)
		r.kubectl("patch", "pod", pod.Name, "--namespace="+r.namespace, "--type=merge", fmt.Sprintf(
			`--patch={"metadata":{"ownerReferences":[{"apiVersion":"apps/v1","kind":"StatefulSet","name":%q,"uid":%q,"controller":true}]}}`, name, set.UID))
	}

	r.kubectl("delete", "statefulset", "deleting", "--namespace="+r.namespace, "--wait=false")
	operate(t, "--enable-ipam", "--look=200ms", "--lease=30s").ready()

	owner := func(claim string) string {
		uid, err := cp.Kubectl(t.Context(), "", "get", "ipamclaim", claim, "--namespace="+r.namespace, "--output=jsonpath={.metadata.ownerReferences[*].uid}")
		r.must(err)
		return uid
	}
	eventually.True(t, "the live StatefulSet to own its claim", func() bool { return owner("live-0.net1") == string(uids["live"]) })
	if got := owner("deleting-0.net1"); got != "" {
		t.Errorf("the claim of the StatefulSet that is being deleted has the owner %s, want none", got)
	}
}

func TestIPAMOperatorUsesDelayFromChart(t *testing.T) {
	r := newIPAMRig(t)
	const flag = "--deleted-node-delay=1s"
	out, err := lab.Cluster(t).Helm(t.Context(), "template", "weft", "deploy/helm/weft", "--set=ipam.enabled=true,ipam.deletedNodeDelay=1s", "--kube-version=1.34.0")
	if err != nil || !strings.Contains(out, "- "+flag+"\n") {
		t.Errorf("the chart does not pass %s: %v", flag, err)
	}
	pod := r.pod("gone", "Job", "job")
	r.gets("10.0.0.5/24", r.allocator("deleted"), pod, r.request(stickyPool, ""))
	r.deletePod(pod)
	operate(t, "--enable-ipam", "--look=200ms", "--lease=30s", flag).ready()
	eventually.NoError(t, "the deleted node's address to be released", func() error { return r.count("", 0) })
}

func TestIPAMWebhookNamesPodsOfUnsafeEdit(t *testing.T) {
	r := newIPAMRig(t)
	hook := newWebhookRig(t)
	hook.operate("operator-ipam", "--webhook-address=:9443", "--enable-ipam")
	_, err := hook.networks.Create(t.Context(), network("data", `{"cniVersion":"1.0.0","type":"bridge","ipam":{"type":"host-local","subnet":"10.0.0.0/24"}}`), metav1.CreateOptions{})
	r.must(err)
	status := map[string]string{"k8s.v1.cni.cncf.io/network-status": `[{"name":"` + hook.namespace + `/data","ips":["10.0.0.5"]}]`}
	lab.Apply(t, lab.PodManifest(r.namespace, "running", status, "schedulerName: none"))

	var warnings strings.Builder
	conn := lab.Cluster(t).Config()
	conn.WarningHandler = rest.NewWarningWriter(&warnings, rest.WarningWriterOptions{})
	kube, err := kubernetes.NewForConfig(conn)
	r.must(err)
	inTime(t, "a warning that names the pod", func() error {
		err := kube.RESTClient().Patch(types.MergePatchType).Param("dryRun", metav1.DryRunAll).
			AbsPath("/apis/k8s.cni.cncf.io/v1/namespaces", hook.namespace, "network-attachment-definitions/data").
			Body(fmt.Appendf(nil, `{"spec":{"config":%q}}`, leaseNetwork(stickyPool))).Do(t.Context()).Error()
		if err == nil && !strings.Contains(warnings.String(), "affected pods: "+r.namespace+"/running") {
			err = fmt.Errorf("warnings: %q", warnings.String())
		}
		return err
	})
}
