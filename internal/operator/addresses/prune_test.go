// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/rest"
)

// claimCluster has leases, and at most one pod, which both db-0 and the VM db select.
type claimCluster struct {
	*lease.Memory

	pod *corev1.Pod
}

func (claimCluster) UpdateClaim(context.Context, lease.Claim) error { return nil }

func (c claimCluster) Find(_ context.Context, q rest.Query) ([]rest.Object, error) {
	if c.pod == nil || q.Fields != "metadata.name=db-0" && q.Labels != "vm.kubevirt.io/name=db" {
		return nil, nil
	}
	raw, err := json.Marshal(c.pod)
	return []rest.Object{{Raw: raw}}, err
}

func podWith(phase corev1.PodPhase, networks, status string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{plan.NetworksAnnotation: networks, plan.StatusAnnotation: status}},
		Status:     corev1.PodStatus{Phase: phase},
	}
}

func TestPrune(t *testing.T) {
	const (
		plain, sticky = `"range":"10.0.0.0/24"`, `"range":"10.0.0.0/24","sticky":true`
		dual          = sticky + `,"ipRanges":[{"range":"fd00::/64"}]`
		primary       = `[{"name":"pods"}]`
	)
	elsewhere := podWith(corev1.PodRunning, "data2", primary)
	for name, c := range map[string]struct {
		ipam         string // of the NAD, or "" if it is deleted
		ips          string // * marks those with a holder, and + those that have just got one
		owner        string
		pod          *corev1.Pod
		soon, atLast string // the claim's addresses at once and after idleTime
	}{
		"replaced":              {sticky, "10.0.0.9* 10.9.0.1", "", nil, "10.0.0.9", "10.0.0.9"},
		"during a migration":    {sticky, "10.0.0.9* 10.9.0.1*", "", nil, "10.0.0.9 10.9.0.1", "10.0.0.9 10.9.0.1"},
		"stale cache":           {sticky, "10.0.0.9* 10.0.0.1+", "", nil, "10.0.0.9 10.0.0.1", "10.0.0.9 10.0.0.1"},
		"half released":         {dual, "10.0.0.9* fd00::9", "", nil, "10.0.0.9 fd00::9", "10.0.0.9 fd00::9"},
		"only the old one held": {sticky, "10.0.0.9 10.9.0.1*", "", nil, "10.0.0.9 10.9.0.1", "10.0.0.9 10.9.0.1"},
		"scaled down":           {sticky, "10.0.0.9", "StatefulSet", nil, "10.0.0.9", "10.0.0.9"},
		"NAD deleted":           {"", "10.0.0.9", "StatefulSet", nil, "10.0.0.9", "10.0.0.9"},
		"no longer sticky":      {plain, "10.0.0.9", "StatefulSet", nil, "", ""},
		"still held":            {plain, "10.0.0.9*", "StatefulSet", nil, "10.0.0.9", "10.0.0.9"},
		"a user's claim":        {plain, "10.0.0.9", "", elsewhere, "10.0.0.9", "10.0.0.9"},
		"pod left":              {"", "10.0.0.9", "StatefulSet", elsewhere, "10.0.0.9", ""},
		"VM left":               {sticky, "10.0.0.9", "VirtualMachine", elsewhere, "10.0.0.9", ""},
		"pod is starting":       {sticky, "10.0.0.9", "StatefulSet", podWith(corev1.PodPending, "", primary), "10.0.0.9", "10.0.0.9"},
		"pod lost its link":     {sticky, "10.0.0.9", "StatefulSet", podWith(corev1.PodRunning, "x, ns/data@net1", primary), "10.0.0.9", "10.0.0.9"},
		"node's own network":    {sticky, "10.0.0.9", "StatefulSet", podWith(corev1.PodRunning, "", `[{"name":"ns/data"}]`), "10.0.0.9", "10.0.0.9"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := claimCluster{lease.NewMemory(), c.pod}
			claim := lease.Claim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "db-0.net1"}, Spec: lease.ClaimSpec{Network: "data", Interface: "net1"}}
			if c.owner == "VirtualMachine" {
				claim.Name = "db.net1"
			}
			if c.owner != "" {
				claim = claim.OwnedBy(metav1.OwnerReference{Kind: c.owner, Name: "db"})
			}
			var leases []*lease.Lease
			for entry := range strings.FieldsSeq(c.ips) {
				ip := strings.TrimRight(entry, "*+")
				l := lease.Object("", "ns/data", netip.MustParseAddr(ip))
				l.Spec.Claim = &lease.Reference{Namespace: "ns", Name: claim.Name}
				if entry != ip {
					l.Spec.Holders = []lease.Holder{{Node: "a"}}
				}
				if _, err := cluster.Create(t.Context(), l); err != nil {
					t.Fatal(err)
				}
				if strings.HasSuffix(entry, "+") {
					l.Spec.Holders = nil
				}
				leases, claim.Status.IPs = append(leases, l), append(claim.Status.IPs, ip)
			}
			var networks []lease.Network
			if c.ipam != "" {
				networks = append(networks, lease.ParseNetwork("ns/data", `{"type":"macvlan","ipam":{"type":"weft-ipam",`+c.ipam+`}}`))
			}
			p, claims := pruner{store: cluster, pods: cluster, log: slog.New(slog.DiscardHandler)}, []lease.Claim{claim}
			for _, want := range []string{c.soon, c.atLast} {
				err := p.prune(t.Context(), leases, claims, networks)
				if got := strings.Join(claims[0].Status.IPs, " "); got != want || err != nil {
					t.Errorf("%s: the claim has %q, %v; want %q", name, got, err, want)
				}
				<-time.After(idleTime)
			}
		})
	}
}
