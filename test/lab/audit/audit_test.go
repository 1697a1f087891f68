// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package audit_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"go/build"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/test/lab/audit"
)

const (
	networks = "k8s.v1.cni.cncf.io/networks"
	status   = "k8s.v1.cni.cncf.io/network-status"
)

func TestImportsNothingFromWeft(t *testing.T) {
	p, err := build.ImportDir(".", 0)
	if err != nil || len(p.Imports) == 0 {
		t.Fatalf("got the imports %q: %v", p.Imports, err)
	}
	for _, path := range p.Imports {
		if strings.HasPrefix(path, "github.com/weftnet/") {
			t.Errorf("the auditor imports %s, want no code of Weft", path)
		}
	}
}

func addresses(format string, n int) []netip.Addr {
	return []netip.Addr{netip.MustParseAddr(fmt.Sprintf(format, n))}
}

// healthy returns a cluster in which the pods db-1 and db-2 are on the network data. Only db-2 has
// a StatefulSet.
func healthy() audit.Snapshot {
	s := audit.Snapshot{Networks: []audit.Network{{
		Name:      "data",
		Subnets:   []netip.Prefix{netip.MustParsePrefix("10.70.0.0/24")},
		Leased:    true,
		Sticky:    true,
		Published: true,
	}}}
	exclude(&s, 0)

	for n := 1; n <= 2; n++ {
		name := fmt.Sprint("db-", n)
		eth0 := audit.Link{Name: "eth0", MAC: "a", Addresses: addresses("10.244.0.%d", n)}
		net1 := audit.Link{Name: "net1", MAC: "b", Addresses: addresses("10.70.0.%d", n)}
		s.Sandboxes = append(s.Sandboxes, audit.Sandbox{Node: "n1", Path: name, Links: []audit.Link{eth0, net1}})
		s.Pods = append(s.Pods, corev1.Pod{
			Namespace: "ns",
			Name:      name,
			UID:       types.UID(name),
			Annotations: map[string]string{networks: "data", status: fmt.Sprintf(
				`[{"interface":"eth0","mac":"a","ips":["%s"],"default":true},{"name":"ns/data","interface":"net1","mac":"b","ips":["%s"]}]`,
				eth0.Addresses[0], net1.Addresses[0])},
			Spec:   corev1.PodSpec{NodeName: "n1"},
			Status: corev1.PodStatus{Phase: corev1.PodRunning, PodIP: eth0.Addresses[0].String()},
		})
		if n == 2 {
			s.Pods[1].OwnerReferences = []metav1.OwnerReference{{Kind: "StatefulSet", Controller: new(true)}}
		}
		s.Slices = append(s.Slices, discoveryv1.EndpointSlice{
			Labels:    map[string]string{discoveryv1.LabelServiceName: "data"},
			Endpoints: []discoveryv1.Endpoint{{Addresses: []string{net1.Addresses[0].String()}}},
		})

		var l audit.Lease
		l.Spec.Address = net1.Addresses[0]
		l.Spec.Holders = []audit.Holder{{Node: "n1", Interface: "net1", Pod: audit.Reference{Name: name, UID: types.UID(name)}}}
		s.Leases = append(s.Leases, l)
	}
	return s
}

// loseLink removes net1 from db-2, its network-status and the endpoints.
func loseLink(s *audit.Snapshot) {
	s.Sandboxes[1].Links = s.Sandboxes[1].Links[:1]
	s.Slices = s.Slices[:1]
	primary, _, _ := strings.Cut(s.Pods[1].Annotations[status], ",{")
	s.Pods[1].Annotations[status] = primary + "]"
}

func breakNetwork(s *audit.Snapshot) { s.Networks[0].BrokenOn = []string{"n1"} }

func warn(s *audit.Snapshot) {
	s.Events = []corev1.Event{{InvolvedObject: corev1.ObjectReference{UID: "db-2"}, Message: "lost ns/data"}}
}

func deletePod(s *audit.Snapshot) {
	s.Pods = s.Pods[:1]
	s.Sandboxes = s.Sandboxes[:1]
	s.Slices = s.Slices[:1]
}

// exclude takes host n and those from 100 out of the range.
func exclude(s *audit.Snapshot, n byte) {
	s.Networks[0].Allows = func(a netip.Addr) bool { return a.As4()[3] != n && a.As4()[3] < 100 }
}

// succeed replaces db-2 with a pod that has host n.
func succeed(s *audit.Snapshot, n int) {
	now := addresses("10.70.0.%d", n)
	s.Pods[1].UID = "successor"
	s.Sandboxes[1].Links[1].Addresses = now
	s.Pods[1].Annotations[status] = strings.Replace(s.Pods[1].Annotations[status], "10.70.0.2", now[0].String(), 1)
	s.Slices[1].Endpoints[0].Addresses[0] = now[0].String()
	s.Leases[1].Spec.Address = now[0]
	s.Leases[1].Spec.Holders[0].Pod.UID = "successor"
}

func TestEachCheckCanFail(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*audit.Snapshot)
		want   string // empty if the change is correct
	}{
		"healthy":         {func(*audit.Snapshot) {}, ""},
		"duplicate":       {func(s *audit.Snapshot) { s.Sandboxes[1].Links[1] = s.Sandboxes[0].Links[1] }, "10.70.0.1 is used twice"},
		"no sandbox":      {func(s *audit.Snapshot) { s.Sandboxes = s.Sandboxes[:1] }, "the networks of db-2"},
		"lost link":       {loseLink, "the networks of db-2"},
		"no event":        {func(s *audit.Snapshot) { loseLink(s); breakNetwork(s) }, "the networks of db-2"},
		"outdated event":  {func(s *audit.Snapshot) { loseLink(s); warn(s) }, "the networks of db-2"},
		"explained loss":  {func(s *audit.Snapshot) { loseLink(s); breakNetwork(s); warn(s) }, ""},
		"not unplugged":   {func(s *audit.Snapshot) { s.Pods[1].Annotations[networks] = "" }, "the networks of db-2"},
		"no address":      {func(s *audit.Snapshot) { s.Sandboxes[1].Links[1].Addresses = nil }, "fits no network"},
		"tentative":       {func(s *audit.Snapshot) { s.Sandboxes[1].Links[1].Unusable = true }, "cannot use all of"},
		"leaked link":     {func(s *audit.Snapshot) { s.Pods[1].Status.Phase = corev1.PodSucceeded }, "belongs to no running pod"},
		"no status":       {func(s *audit.Snapshot) { delete(s.Pods[1].Annotations, status) }, "the network-status of db-2"},
		"outdated status": {func(s *audit.Snapshot) { s.Sandboxes[1].Links[1].MAC = "c" }, "the network-status of db-2"},
		"no endpoint":     {func(s *audit.Snapshot) { s.Slices = s.Slices[:1] }, "the endpoints of data"},
		"extra endpoint":  {func(s *audit.Snapshot) { s.Slices = append(s.Slices, s.Slices[0]) }, "the endpoints of data"},
		"no lease":        {func(s *audit.Snapshot) { s.Leases = s.Leases[:1] }, "10.70.0.2 without a lease"},
		"other space":     {func(s *audit.Snapshot) { s.Networks[0].Space = "new" }, `without a lease in space "new"`},
		"leaked holder":   {deletePod, "leased to db-2/net1 on n1, which does not have it"},
		"leaked lease":    {func(s *audit.Snapshot) { deletePod(s); s.Leases[1].Spec.Holders = nil }, "neither a holder nor a claim"},
		"claimed lease": {func(s *audit.Snapshot) {
			deletePod(s)
			s.Leases[1].Spec.Holders = nil
			s.Leases[1].Spec.Claim.Name = "c"
			json.Unmarshal([]byte(`[{"metadata":{"name":"c"},"status":{"ips":["10.70.0.2/24"]}}]`), &s.Claims)
		}, ""},
		"conflict":      {func(s *audit.Snapshot) { s.Events = []corev1.Event{{Reason: "AddressConflict"}} }, "has the event AddressConflict"},
		"address moved": {func(s *audit.Snapshot) { s.Sandboxes[0].Links[1].Addresses = addresses("10.70.0.%d", 9) }, "want its earlier addresses [10.70.0.1]"},
		"not sticky": {func(s *audit.Snapshot) {
			s.Pods[1].UID = "successor"
			s.Sandboxes[1].Links[1].Addresses = addresses("10.70.0.%d", 9)
		}, "want its earlier addresses [10.70.0.2]"},
		"replaced":               {func(s *audit.Snapshot) { exclude(s, 2); succeed(s, 9) }, ""},
		"excluded while it runs": {func(s *audit.Snapshot) { exclude(s, 2) }, ""},
		"not allowed":            {func(s *audit.Snapshot) { exclude(s, 2); succeed(s, 200) }, "got 10.70.0.200, which data does not allow"},
		"no longer sticky":       {func(s *audit.Snapshot) { s.Networks[0].Sticky = false; succeed(s, 9) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			history := audit.History{}
			s := healthy()
			wantError(t, history.Check(s), "")
			c.change(&s)
			errs := []error{s.Check(), history.Check(s)}
			for _, d := range audit.Duplicates(s.Sandboxes) {
				errs = append(errs, errors.New(d))
			}
			wantError(t, errors.Join(errs...), c.want)
		})
	}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Fatalf("got the error %v, want %q", err, want)
	}
}
