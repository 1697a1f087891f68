// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/weftnet/weft/internal/ipam"
)

func TestVMRestart(t *testing.T) {
	sc := newScene(t)
	r := withClaim(sparse, "vm")
	sc.newClaim("vm")
	first := sc.add(sc.a, sc.launcher("first"), r)
	sc.wantRequests("first start", 3, 3)

	sc.wantAddError(ErrInUse, sc.b, sc.launcher("second"), r)
	sc.wantAddError(ErrInUse, sc.b, sc.barePod(), r)
	sc.wantAddError(ErrInUse, sc.a, first.Pod, r)

	sc.del(first)
	sc.run(time.Second)
	sc.requests = 0
	sc.wantSameAddresses(first, sc.add(sc.b, sc.launcher("second"), r))
	sc.wantRequests("later start", 3, 3)
}

func TestVMMigration(t *testing.T) {
	sc := newScene(t)
	r := withClaim(dual, "vm")
	sc.startOperator()
	sc.newClaim("vm")
	source := sc.add(sc.a, sc.launcher("vmi"), r)
	failed := sc.add(sc.b, sc.launcher("vmi"), r)
	sc.wantSameAddresses(source, failed)

	sc.deletePod(failed.Pod) // its node is slow to clean up
	target := sc.add(sc.nodes[2], sc.launcher("vmi"), r)
	sc.wantSameAddresses(source, target)

	sc.del(failed)
	sc.del(source)
	sc.wantLeasesAfter(time.Minute, 2)
	if l := sc.lease(target.addrs[0]); len(l.Spec.Holders) != 1 || len(l.Labels) != 2 {
		t.Errorf("holders %v, labels %v; want only the target's", l.Spec.Holders, l.Labels)
	}
}

func TestConcurrentFirstUseOfClaim(t *testing.T) {
	sc := newScene(t)
	r := withClaim(sparse, "vm")
	sc.newClaim("vm")
	first := sc.startAdd(sc.a, sc.launcher("vmi"), r)
	second := sc.startAdd(sc.b, sc.launcher("vmi"), r)
	sc.wantSameAddresses(sc.wait(first), sc.wait(second))
	sc.wantLeasesAfter(0, 2)
	sc.startOperator()
	sc.wantLeasesAfter(time.Minute, 1)
}

func TestCrashBeforeClaimStatus(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("vm")
	sc.inject("update claim", crashBefore, 1)
	sc.startAdd(sc.a, sc.launcher("vmi"), withClaim(one, "vm"))
	sc.wantLeasesAfter(time.Minute, 1)
	sc.wantReason("no pod or IPAMClaim uses it")
	sc.startOperator()
	sc.wantLeasesAfter(time.Minute, 0)
}

func TestClaimDeletedUnderPod(t *testing.T) {
	sc := newScene(t)
	sc.startOperator()
	sc.newClaim("vm")
	s := sc.add(sc.a, sc.launcher("vmi"), withClaim(one, "vm"))
	sc.newClaim("vm") // the same name, without the address
	sc.wantLeasesAfter(time.Hour, 1)
	sc.wantAddError(ErrFull, sc.b, sc.launcher("vmi"), withClaim(one, "vm"))
	sc.del(s)
	sc.wantLeasesAfter(2*time.Minute, 0)
}

func TestClaimStatus(t *testing.T) {
	renamed := onNetwork(one, "other", "")
	named := one
	named.CNIName = "other"
	for name, tt := range map[string]struct {
		ip      string
		request ipam.Request
		want    error
	}{
		"restored":        {"10.0.0.1/24", one, nil},
		"without length":  {"10.0.0.1", one, nil},
		"range added":     {"10.0.0.1/24", request("fd00::1-fd00::9/64", "10.0.0.1-10.0.0.9/24"), nil},
		"excluded":        {"10.0.0.2/24", one, nil},
		"renumbered":      {"10.9.0.1/24", one, nil},
		"not an address":  {"x", one, nil},
		"another network": {"10.0.0.1/24", renamed, ErrClaim},
		"the NAD's name":  {"10.0.0.1/24", named, nil},
		"another request": {"10.0.0.2/24", asking(request("10.0.0.1-10.0.0.9/24"), onlyAddr), nil},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			r := withClaim(tt.request, "vm")
			sc.wantAddError(ErrClaim, sc.a, sc.launcher("vmi"), r)

			sc.newClaim("vm", tt.ip)
			s := sc.wantAddError(tt.want, sc.a, sc.launcher("vmi"), r)
			if tt.want != nil {
				return
			}

			c := sc.mem.claims["ns/vm"]
			assert.Contains(t, s.addrs, onlyAddr)
			assert.Equal(t, s.addrs, c.Addresses()[:len(s.addrs)])
			assert.Contains(t, c.Status.IPs, tt.ip)
			if kept := parseIP(tt.ip) == onlyAddr; kept {
				assert.Empty(t, sc.replaced)
			} else {
				assert.Len(t, sc.replaced, 1)
			}
		})
	}
}

// KubeVirt's ipam-extensions copies name from spec.config, even if it is absent.
func TestClaimOfUnnamedNetwork(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("vm")
	c := sc.mem.claims["ns/vm"]
	c.Spec.Network = ""
	sc.mem.claims["ns/vm"] = c
	const want = `IPAMClaim ns/vm: spec.network is empty; set "name": "net" in spec.config of network ns/net, and the same value in the claim`
	if err := sc.wantAddError(ErrClaim, sc.a, sc.launcher("vmi"), withClaim(one, "vm")).err; !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %q, want %q", err, want)
	}
}

func TestSticky(t *testing.T) {
	sc := newScene(t)
	sc.startOperator()
	sc.del(sc.add(sc.a, sc.barePod(), sticky(one))) // not in a StatefulSet
	sc.wantLeasesAfter(time.Second, 0)
	sc.del(sc.add(sc.a, sc.replica("web-0"), sticky(one)))
	clear(sc.pods)
	sc.wantLeasesAfter(time.Hour, 1)
	sc.wantReason("kept by IPAMClaim ns/web-0.net1")
	sc.wantAddError(ErrFull, sc.b, sc.replica("web-1"), sticky(one))
	sc.add(sc.b, sc.replica("web-0"), sticky(one))

	name := stickyName("web-0", "Data_0")
	const stored = "web-0.08eac10c4e5d5d8a" // with another name, the pod would get new addresses after an upgrade
	if errs := validation.IsDNS1123Subdomain(name); len(errs) > 0 || name != stored {
		t.Errorf("claim name %q, want %q: %v", name, stored, errs)
	}
}

func TestClaimThatIsEditedDuringItsFirstUseGetsOneAddress(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("vm")
	sc.before("create", func() { sc.editClaim("vm", func(c *Claim) { c.Labels = map[string]string{"app": "db"} }) })

	s := sc.add(sc.a, sc.barePod(), withClaim(sparse, "vm"))

	assert.Equal(t, s.addrs, sc.mem.claims["ns/vm"].Addresses())
	sc.wantLeasesAfter(0, 1)
}

func TestClaimThatIsReplacedDuringItsFirstUseFailsTheADD(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("vm")
	sc.before("create", func() { sc.newClaim("vm") })

	sc.wantAddError(ErrClaim, sc.a, sc.barePod(), withClaim(sparse, "vm"))
}

func TestClaimThatNeverStopsChangingFailsTheADD(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("vm")
	sc.before("update claim", func() { sc.editClaim("vm", func(*Claim) {}) })

	sc.wantAddError(ErrConflict, sc.a, sc.barePod(), withClaim(sparse, "vm"))
}

func TestAddressIsReplacedAlsoIfNobodyWantsTheReport(t *testing.T) {
	store := newClaimMemory()
	store.claims["ns/fixed"] = listing("fixed", "net", "10.9.0.1/24")

	got, err := allocate(t.Context(), New(configOf(store)), "pod", withClaim(one, "fixed"))

	require.NoError(t, err)
	assert.Equal(t, "10.0.0.1", got)
}

func TestOnlyAVMTakesItsOwnClaimToAnotherNetwork(t *testing.T) {
	for name, tt := range map[string]struct {
		owner   string
		request ipam.Request
		want    error
	}{
		"claim of a VM":          {vmKind, guest(one, lan), nil},
		"claim of a VMI":         {vmiKind, guest(one, lan), nil},
		"claim of a StatefulSet": {statefulSet, guest(one, lan), ErrClaim},
		"interface of the pod":   {vmKind, one, ErrClaim},
	} {
		t.Run(name, func(t *testing.T) {
			sc := newScene(t)
			sc.applyClaim(listing("vm.lan", "other").OwnedBy(metav1.OwnerReference{Kind: tt.owner}))

			sc.wantAddError(tt.want, sc.a, sc.vmPod("vm/1"), withClaim(tt.request, "vm.lan"))
		})
	}
}
