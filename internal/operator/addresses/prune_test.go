// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/rest"
	"github.com/weftnet/weft/internal/tenant"
)

// claimCluster has leases, and at most one pod, which both db-0 and the VM db select.
type claimCluster struct {
	*lease.Memory

	pod     *corev1.Pod
	reads   int
	errList error
}

func (*claimCluster) UpdateClaim(context.Context, lease.Claim) error { return nil }

func (c *claimCluster) Find(_ context.Context, q rest.Query) ([]rest.Object, error) {
	c.reads++
	if q.Fields == "" && !q.MetadataOnly {
		return nil, errors.New("the query loads every launcher of the namespace")
	}
	if c.pod == nil || q.Fields != "metadata.name=db-0" && q.Labels != "kubevirt.io=virt-launcher" {
		return nil, nil
	}
	raw, err := json.Marshal(c.pod)
	return []rest.Object{{Raw: raw}}, errors.Join(err, c.errList)
}

func podWith(phase corev1.PodPhase, networks, status string) *corev1.Pod {
	return &corev1.Pod{
		Name: "db-0", Annotations: map[string]string{plan.NetworksAnnotation: networks, plan.StatusAnnotation: status},
		Status: corev1.PodStatus{Phase: phase},
	}
}

const (
	plain   = `"range":"10.0.0.0/24"`
	sticky  = plain + `,"sticky":true`
	primary = `[{"name":"pods"}]`
	look    = 30 * time.Second
)

var elsewhere = launcherOf("db", "other-hostname")

// launcherOf returns a pod that runs without the network.
func launcherOf(vm, hostname string) *corev1.Pod {
	pod := podWith(corev1.PodRunning, "data2", primary)
	pod.Labels = map[string]string{"vm.kubevirt.io/name": hostname}
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "VirtualMachineInstance", Name: vm, Controller: new(true)}}
	return pod
}

// pruneRig has one claim on the NAD ns/data.
type pruneRig struct {
	claimCluster

	t      *testing.T
	ipam   string       // of the NAD, or "" if it is deleted
	rules  tenant.Rules // of the NAD
	claims []lease.Claim
	pruner pruner
	events *events.FakeRecorder
	stale  string // an address whose holder the cache lacks
}

// newPruneRig takes the claim's addresses. * marks one with a holder, + one that has just got a holder, and
// *>ADDRESS one that stands in for another.
func newPruneRig(t *testing.T, ipam, ips, owner string) *pruneRig {
	t.Helper()
	r := &pruneRig{Memory: lease.NewMemory(), t: t, ipam: ipam, events: events.NewFakeRecorder(100)}
	r.pruner = pruner{store: r, pods: r, delay: lease.DefaultReleaseDelay, events: r.events, log: slog.New(slog.DiscardHandler)}
	r.pruner.nodeLabels = func(node string) map[string]string { return map[string]string{"zone": node} }

	claim := lease.Claim{Namespace: "ns", Name: "db-0.net1", Spec: lease.ClaimSpec{Network: "data", Interface: "net1"}}
	if owner == "VirtualMachine" {
		claim.Name = "db.net1"
	}
	if owner != "" {
		claim = claim.OwnedBy(metav1.OwnerReference{Kind: owner, Name: "db"})
	}

	for entry := range strings.FieldsSeq(ips) {
		entry, earlier, _ := strings.Cut(entry, ">")
		ip := strings.TrimRight(entry, "*+")
		l := lease.Object("", "ns/data", netip.MustParseAddr(ip))
		l.Annotations = map[string]string{"weftnet.github.io/stands-in-for": earlier}
		l.Spec.Claim = &lease.Reference{Namespace: "ns", Name: claim.Name}
		if entry != ip {
			l.Spec.Holders = []lease.Holder{{Node: "a"}}
		}
		if _, err := r.Create(t.Context(), l); err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(entry, "+") {
			r.stale = ip
		}
		claim.Status.IPs = append(claim.Status.IPs, ip)
	}
	r.claims = []lease.Claim{claim}
	return r
}

// keeps checks as the operator does for a time, and then compares the claim's addresses.
func (r *pruneRig) keeps(d time.Duration, want string) {
	r.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(look) {
		leases, _ := r.List(r.t.Context(), "")
		if i := slices.IndexFunc(leases, func(l *lease.Lease) bool { return l.Spec.Address == r.stale }); i >= 0 {
			leases[i].Spec.Holders = nil
			leases[i] = lease.WithUnneeded(leases[i], true)
		}
		var networks []lease.Network
		if r.ipam != "" {
			networks = append(networks, lease.ParseNetwork("ns/data", `{"type":"macvlan","ipam":{"type":"weft-ipam",`+r.ipam+`}}`))
			networks[0].Rules = r.rules
		}
		networks = append(networks, lease.ParseNetwork("ns/apart", `{"type":"macvlan","ipam":{"type":"weft-ipam","network_name":"apart",`+sticky+`}}`))
		awaited := awaitedLeases(r.claims, lease.NewClaimIndex(leases, networks))
		if err := r.pruner.prune(r.t.Context(), leasesByClaim(leases), r.claims, indexNetworks(networks), awaited); err != nil && !errors.Is(err, r.errList) {
			r.t.Fatal(err)
		}
	}
	if got := strings.Join(r.claims[0].Status.IPs, " "); got != want {
		r.t.Errorf("after another %s, the claim has %q, want %q", d, got, want)
	}
}

func (r *pruneRig) lease(ip string) *lease.Lease {
	l, _ := r.Get(r.t.Context(), lease.Name("", netip.MustParseAddr(ip)))
	return l
}

// ask does what an agent does for a pod that waits.
func (r *pruneRig) ask(ip string) {
	r.t.Helper()
	l := r.lease(ip)
	l.Annotations["weftnet.github.io/wanted-by"] = "pod/net1"
	if _, err := r.Update(r.t.Context(), l); err != nil || !lease.Wanted(l) {
		r.t.Fatalf("cannot ask for %+v: %v", l, err)
	}
}

func (r *pruneRig) raised() (all []string) {
	for len(r.events.Events) > 0 {
		all = append(all, <-r.events.Events)
	}
	return all
}

func TestAddressIsReleasedAfterAnHourWithoutNeed(t *testing.T) {
	const dual, excluding = sticky + `,"ipRanges":[{"range":"fd00::/64"}]`, sticky + `,"exclude":["10.0.0.1"]`
	const overlapping = sticky + `,"ipRanges":[{"range":"10.0.0.0/25"}]`
	const zones = `"sticky":true,"ranges":[[{"nodes":{"zone":"a"},"use":{"subnet":"10.0.0.0/24"}},{"nodes":{"zone":"b"},"use":{"subnet":"10.9.0.0/24"}}]]`
	withDevice := elsewhere.DeepCopy()
	withDevice.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: "nic"}}
	ofJob := elsewhere.DeepCopy()
	ofJob.OwnerReferences[0].Kind = "Job"

	for name, c := range map[string]struct {
		ipam, ips, owner string
		pod              *corev1.Pod
		left             string
	}{
		"replaced":              {ipam: sticky, ips: "10.0.0.9*>10.9.0.1 10.9.0.1", left: "10.0.0.9"},
		"excluded":              {ipam: excluding, ips: "10.0.0.9*>10.0.0.1 10.0.0.1", left: "10.0.0.9"},
		"allowed again":         {ipam: sticky, ips: "10.0.0.9*>10.0.0.1 10.0.0.1", left: "10.0.0.9 10.0.0.1"},
		"given up by a request": {ipam: sticky, ips: "10.0.0.9* 10.0.0.1", left: "10.0.0.9"},
		"left in another zone":  {ipam: zones, ips: "10.0.0.9*>10.9.0.2 10.9.0.2", left: "10.0.0.9"},
		"zone edit reverted":    {ipam: zones, ips: "10.9.0.2* 10.0.0.9", left: "10.9.0.2 10.0.0.9"},
		"a copy of the VM runs": {
			ipam:  sticky,
			ips:   "10.0.0.9",
			owner: "VirtualMachine",
			pod:   launcherOf("copy", "db"),
			left:  "10.0.0.9",
		},
		"during a migration":    {ipam: sticky, ips: "10.0.0.9* 10.9.0.1*", left: "10.0.0.9 10.9.0.1"},
		"stale cache":           {ipam: sticky, ips: "10.0.0.9* 10.0.0.1+", left: "10.0.0.9 10.0.0.1"},
		"held on a deleted NAD": {ips: "10.0.0.9* 10.0.0.1", left: "10.0.0.9 10.0.0.1"},
		"half released":         {ipam: dual, ips: "10.0.0.9* fd00::9", left: "10.0.0.9 fd00::9"},
		"half of an overlap":    {ipam: overlapping, ips: "10.0.0.9* 10.0.0.8", left: "10.0.0.9 10.0.0.8"},
		"only the old one held": {ipam: sticky, ips: "10.0.0.9 10.9.0.1*", left: "10.0.0.9 10.9.0.1"},
		"scaled down":           {ipam: sticky, ips: "10.0.0.9", owner: "StatefulSet", left: "10.0.0.9"},
		"NAD deleted":           {ips: "10.0.0.9", owner: "StatefulSet", left: "10.0.0.9"},
		"no longer sticky":      {ipam: plain, ips: "10.0.0.9", owner: "StatefulSet"},
		"still held":            {ipam: plain, ips: "10.0.0.9*", owner: "StatefulSet", left: "10.0.0.9"},
		"a user's claim":        {ipam: plain, ips: "10.0.0.9", pod: elsewhere, left: "10.0.0.9"},
		"pod left":              {ips: "10.0.0.9", owner: "StatefulSet", pod: elsewhere},
		"VM left":               {ipam: sticky, ips: "10.0.0.9", owner: "VirtualMachine", pod: elsewhere},
		"pod is starting": {
			ipam:  sticky,
			ips:   "10.0.0.9",
			owner: "StatefulSet",
			pod:   podWith(corev1.PodPending, "", primary),
			left:  "10.0.0.9",
		},
		"pod lost its link": {
			ipam:  sticky,
			ips:   "10.0.0.9",
			owner: "StatefulSet",
			pod:   podWith(corev1.PodRunning, "x, ns/data@net1", primary),
			left:  "10.0.0.9",
		},
		"pod reports no network":  {ipam: sticky, ips: "10.0.0.9", owner: "StatefulSet", pod: podWith(corev1.PodRunning, "", ""), left: "10.0.0.9"},
		"pod has a ResourceClaim": {ipam: sticky, ips: "10.0.0.9", owner: "StatefulSet", pod: withDevice, left: "10.0.0.9"},
		"launcher without a VMI":  {ipam: sticky, ips: "10.0.0.9", owner: "VirtualMachine", pod: podWith(corev1.PodRunning, "", primary), left: "10.0.0.9"},
		"a Job has the VM's name": {ipam: sticky, ips: "10.0.0.9", owner: "VirtualMachine", pod: ofJob, left: "10.0.0.9"},
		"node's own network": {
			ipam:  sticky,
			ips:   "10.0.0.9",
			owner: "StatefulSet",
			pod:   podWith(corev1.PodRunning, "", `[{"name":"ns/data"}]`),
			left:  "10.0.0.9",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPruneRig(t, c.ipam, c.ips, c.owner)
				r.pod = c.pod
				all := strings.Join(r.claims[0].Status.IPs, " ")

				r.keeps(time.Hour, all)
				r.keeps(2*look, c.left)

				raised := r.raised()
				if released := slices.ContainsFunc(raised, func(e string) bool { return strings.Contains(e, ReasonReleased) }); released != (all != c.left) {
					t.Errorf("got the events %q, want %s exactly if an address is released", raised, ReasonReleased)
				}
			})
		})
	}
}

func TestChosenAddressIsNeverUnneeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPruneRig(t, sticky, "10.0.0.9* 10.0.0.1 10.0.0.2", "")
		r.claims[0].Annotations = map[string]string{"weftnet.github.io/ips": "10.0.0.1"}
		r.keeps(2*time.Hour, "10.0.0.9 10.0.0.1")
	})
}

func TestAddressMovesOnlyIfBothClaimsSaySo(t *testing.T) {
	const dual = sticky + `,"ipRanges":[{"range":"fd00::/64"}]`

	for name, c := range map[string]struct {
		has, chooses         string
		network, otherChoice string // of the second claim
		moves                bool
	}{
		"reassigned":           {has: "10.0.0.1", chooses: "10.0.0.2", network: "data", otherChoice: "10.0.0.1", moves: true},
		"still running":        {has: "10.0.0.1*", chooses: "10.0.0.2", network: "data", otherChoice: "10.0.0.1"},
		"own typo":             {has: "10.0.0.1", chooses: "10.0.0.2", network: "data", otherChoice: "10.0.0.2"},
		"the other's typo":     {has: "10.0.0.1", chooses: "10.0.0.1", network: "data", otherChoice: "10.0.0.1"},
		"no annotation":        {has: "10.0.0.1", network: "data", otherChoice: "10.0.0.1"},
		"outside the range":    {has: "10.0.0.1", chooses: "10.9.0.2", network: "data", otherChoice: "10.0.0.1"},
		"only IPv6 is chosen":  {has: "10.0.0.1", chooses: "fd00::2", network: "data", otherChoice: "10.0.0.1"},
		"another network_name": {has: "10.0.0.1", chooses: "10.0.0.2", network: "apart", otherChoice: "10.0.0.1"},
		"unknown network":      {has: "10.0.0.1", chooses: "10.0.0.2", network: "dtaa", otherChoice: "10.0.0.1"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newPruneRig(t, dual, c.has, "StatefulSet")
				r.claims[0].Annotations = map[string]string{"weftnet.github.io/ips": c.chooses}
				r.claims = append(r.claims, lease.Claim{
					Namespace: "ns", Name: "db-1.net1", UID: "other", Annotations: map[string]string{"weftnet.github.io/ips": c.otherChoice},
					Spec: lease.ClaimSpec{Network: c.network, Interface: "net1"},
				})

				r.keeps(look, "10.0.0.1")
				if got := lease.Unneeded(r.lease("10.0.0.1")); got != c.moves {
					t.Fatalf("Unneeded is %t, want %t", got, c.moves)
				}
				if c.moves {
					r.ask("10.0.0.1")
					r.keeps(look, "")
				} else {
					r.keeps(2*time.Hour, "10.0.0.1")
				}
			})
		})
	}
}

func TestRevertedEditRestartsTheHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPruneRig(t, sticky, "10.0.0.9", "VirtualMachine")
		r.keeps(24*time.Hour, "10.0.0.9") // a long stop does not count
		if r.reads > 160 {
			t.Errorf("read the pod %d times in a day, want about once in %s", r.reads, maxReadPause)
		}
		for _, ipam := range []string{plain, sticky, plain} {
			r.ipam = ipam
			r.keeps(time.Hour, "10.0.0.9")
			if got := lease.Unneeded(r.lease("10.0.0.9")); got != (ipam == plain) {
				t.Errorf("with %s, Unneeded is %t", ipam, got)
			}
		}
		r.keeps(look, "")
		const unneeded = "Normal AddressUnneeded does not need 10.0.0.9, because its network is no longer sticky; unless that changes, it is released in 1h0m0s"
		want := []string{unneeded, unneeded, "Normal AddressReleased released 10.0.0.9 after 1h0m0s, because its network is no longer sticky"}
		if got := r.raised(); !slices.Equal(got, want) {
			t.Errorf("got the events %q, want %q", got, want)
		}
	})
}

func TestOnlyAWantedAddressThatIsStillUnneededGoesSooner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPruneRig(t, sticky, "10.0.0.9 10.0.0.8 10.0.0.7", "StatefulSet")
		r.pod = elsewhere
		r.keeps(20*time.Minute, "10.0.0.9 10.0.0.8 10.0.0.7")
		r.ask("10.0.0.8")
		r.keeps(look, "10.0.0.9 10.0.0.7")
		r.ask("10.0.0.7")
		r.pod = nil // scaled down since the last read
		r.keeps(look, "10.0.0.9 10.0.0.7")
		r.pod = elsewhere
		r.keeps(20*time.Minute, "10.0.0.9 10.0.0.7") // the old request has lapsed
	})
}

func TestFailedListOfLaunchersReleasesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPruneRig(t, sticky, "10.0.0.9", "VirtualMachine")
		r.pod = elsewhere

		r.errList = errors.New("the second page has expired")
		r.keeps(3*time.Hour, "10.0.0.9")

		r.errList = nil
		r.keeps(3*time.Hour, "")
	})
}

func TestScaleDownJustBeforeTheReleaseKeepsTheAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPruneRig(t, sticky, "10.0.0.9", "StatefulSet")
		r.pod = elsewhere
		r.keeps(time.Hour, "10.0.0.9")

		r.pod = nil

		r.keeps(time.Hour, "10.0.0.9")
	})
}

func TestClaimThatMayNotChooseAnotherAddressKeepsItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newPruneRig(t, sticky, "10.0.0.1", "StatefulSet")
		r.rules = tenant.Rules{Limited: true, Namespaces: "other"}

		r.claims[0].Annotations = map[string]string{ipam.ClaimAnnotation: "10.0.0.2"}
		r.claims = append(r.claims, lease.Claim{
			Namespace: "other", Name: "fixed", UID: "other", Annotations: map[string]string{ipam.ClaimAnnotation: "10.0.0.1"},
			Spec: lease.ClaimSpec{Network: "ns/data"},
		})

		r.keeps(2*time.Hour, "10.0.0.1")
	})
}
