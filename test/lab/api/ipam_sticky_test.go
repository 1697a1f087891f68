// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

// stoppedReplica leaves the only address of stickyPool with the claim of a pod that has ended.
func (r *ipamRig) stoppedReplica() {
	// A sticky NAD of an earlier test has the same CNI name, so the claim would count as needed.
	r.kubectl("delete", "network-attachment-definitions", "--all-namespaces", "--field-selector=metadata.name=data")
	r.applyNetwork(stickyPool)
	a := r.allocator("a")
	pod := r.pod("owner-0", "StatefulSet", "set")
	r.gets("10.0.0.5/24", a, pod, r.request(stickyPool, ""))
	r.release(a, pod)
	r.deletePod(pod)
}

func (r *ipamRig) awaitClaimEvent(reason, text string) {
	r.t.Helper()
	inTime(r.t, "the event "+reason, func() error {
		selector := "involvedObject.kind=IPAMClaim,involvedObject.name=owner-0.net1,reason=" + reason
		events, err := r.kube.CoreV1().Events(r.namespace).List(r.t.Context(), metav1.ListOptions{FieldSelector: selector})
		if err == nil && (len(events.Items) == 0 || !strings.Contains(events.Items[0].Message, text)) {
			err = fmt.Errorf("got %v, want one with %q", events.Items, text)
		}
		return err
	})
}

const plainPool = `"range":"10.0.0.5-10.0.0.5/24"`

// The agent and the operator have the shipped permissions and admission policies.
func TestIPAMUnneededAddressGoesToAPodThatWaits(t *testing.T) {
	r := newIPAMRig(t)
	r.stoppedReplica()
	r.applyNetwork(plainPool)
	operate(t, "--enable-ipam", "--look=1h", "--lease=30s").ready() // so only the request causes a second check
	r.awaitClaimEvent("AddressUnneeded", "10.0.0.5, because its network is no longer sticky")
	inTime(t, "the lease's label", func() error {
		leases, err := r.admin.List(t.Context(), "")
		if err == nil && (len(leases) != 1 || !lease.Unneeded(leases[0])) {
			err = fmt.Errorf("got %v", leases)
		}
		return err
	})
	r.gets("10.0.0.5/24", r.allocator("b"), r.pod("other", "Job", "job"), r.request(plainPool, ""))
	r.awaitClaimEvent("AddressReleased", "released 10.0.0.5 for a pod that waits")
}

func TestIPAMUnneededAddressIsReleasedAfterTheChartsDelay(t *testing.T) {
	r := newIPAMRig(t)
	const flag = "--sticky-release-delay=1s"
	values := "--set=ipam.enabled=true,ipam.stickyReleaseDelay=1s"
	out, err := lab.Cluster(t).Helm(t.Context(), "template", "weft", "deploy/helm/weft", values, "--kube-version=1.34.0")
	if err != nil || !strings.Contains(out, "- "+flag+"\n") {
		t.Errorf("the chart does not pass %s: %v", flag, err)
	}
	r.stoppedReplica()
	r.applyNetwork(plainPool)
	operate(t, "--enable-ipam", "--look=200ms", "--lease=30s", flag).ready()
	r.awaitClaimEvent("AddressReleased", "released 10.0.0.5 after 1s")
	inTime(t, "the lease to be deleted", func() error { return r.count("", 0) })
}

func TestIPAMClaimFollowsARenamedNetwork(t *testing.T) {
	r := newIPAMRig(t)
	r.node("a", nil)
	r.stoppedReplica()
	lab.Apply(t, fmt.Sprintf("---\n"+`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: storage}, spec: {config: %q}}`,
		`{"type":"macvlan","ipam":{"type":"`+ipam.Type+`",`+stickyPool+`}}`), "--namespace="+r.namespace)
	req := r.request(stickyPool, "")
	req.Network = r.namespace + "/storage"
	req.CNIName = "storage"
	r.gets("10.0.0.5/24", r.allocator("a"), r.pod("owner-0", "StatefulSet", "set"), req)
	operate(t, "--enable-ipam", "--look=200ms", "--lease=30s").ready()
	inTime(t, "the claim and the lease to name the new network", func() error {
		claim, err := r.admin.Claim(t.Context(), r.namespace, "owner-0.net1")
		r.must(err)
		leases, err := r.admin.List(t.Context(), "")
		if err == nil && (claim.Spec.Network != req.CNIName || leases[0].Spec.Network != req.Network) {
			err = fmt.Errorf("got %+v and %+v", claim.Spec, leases[0].Spec)
		}
		return err
	})
}
