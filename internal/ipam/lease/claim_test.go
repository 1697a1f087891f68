// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/weftnet/weft/internal/ipam"
)

func (sc scene) same(first, second *sandbox) *sandbox {
	sc.t.Helper()
	if len(first.addrs) == 0 || !slices.Equal(first.addrs, second.addrs) {
		sc.t.Fatalf("addresses %v and %v (errors %v, %v), want the same", first.addrs, second.addrs, first.err, second.err)
	}
	return second
}

func TestVMRestart(t *testing.T) {
	w := newScene(t)
	r := withClaim(sparse, "vm")
	w.newClaim("vm")
	first := w.add(w.a, w.launcher("first"), r)
	w.sent("first start", 3, 3)
	w.addWants(ErrInUse, w.b, w.launcher("second"), r)
	w.addWants(ErrInUse, w.b, w.barePod(), r)
	w.addWants(ErrInUse, w.a, first.Pod, r)
	w.del(first)
	w.run(time.Second)
	w.requests = 0
	w.same(first, w.add(w.b, w.launcher("second"), r))
	w.sent("later start", 3, 3)
}

func TestVMMigration(t *testing.T) {
	w := newScene(t)
	r := withClaim(dual, "vm")
	w.startOperator()
	w.newClaim("vm")
	source := w.add(w.a, w.launcher("vmi"), r)
	failed := w.same(source, w.add(w.b, w.launcher("vmi"), r))
	w.deletePod(failed.Pod) // its node is slow to clean up
	target := w.same(source, w.add(w.nodes[2], w.launcher("vmi"), r))
	w.del(failed)
	w.del(source)
	w.leasesAfter(time.Minute, 2)
	if l := w.lease(target.addrs[0]); len(l.Spec.Holders) != 1 || len(l.Labels) != 2 {
		t.Errorf("holders %v, labels %v; want only the target's", l.Spec.Holders, l.Labels)
	}
}

func TestConcurrentFirstUseOfClaim(t *testing.T) {
	w := newScene(t)
	r := withClaim(sparse, "vm")
	w.newClaim("vm")
	first := w.startAdd(w.a, w.launcher("vmi"), r)
	second := w.startAdd(w.b, w.launcher("vmi"), r)
	w.same(w.wait(first), w.wait(second))
	w.leasesAfter(0, 2)
	w.startOperator()
	w.leasesAfter(time.Minute, 1)
}

func TestCrashBeforeClaimStatus(t *testing.T) {
	w := newScene(t)
	w.newClaim("vm")
	w.inject("update claim", crashBefore, 1)
	w.startAdd(w.a, w.launcher("vmi"), withClaim(one, "vm"))
	w.leasesAfter(time.Minute, 1)
	w.reason("no pod or IPAMClaim uses it")
	w.startOperator()
	w.leasesAfter(time.Minute, 0)
}

func TestClaimDeletedUnderPod(t *testing.T) {
	w := newScene(t)
	w.startOperator()
	w.newClaim("vm")
	s := w.add(w.a, w.launcher("vmi"), withClaim(one, "vm"))
	w.newClaim("vm") // the same name, without the address
	w.leasesAfter(time.Hour, 1)
	w.addWants(ErrFull, w.b, w.launcher("vmi"), withClaim(one, "vm"))
	w.del(s)
	w.leasesAfter(2*time.Minute, 0)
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
			w := newScene(t)
			r := withClaim(tt.request, "vm")
			w.addWants(ErrClaim, w.a, w.launcher("vmi"), r)
			w.newClaim("vm", tt.ip)
			s := w.addWants(tt.want, w.a, w.launcher("vmi"), r)
			if tt.want != nil {
				return
			}
			c := w.mem.claims["ns/vm"]
			if !slices.Contains(s.addrs, onlyAddr) || !slices.Equal(c.Addresses()[:len(s.addrs)], s.addrs) || !slices.Contains(c.Status.IPs, tt.ip) {
				t.Errorf("the pod has %v and the claim %v", s.addrs, c.Status.IPs)
			}
			if kept := parseIP(tt.ip) == onlyAddr; kept == (len(w.replaced) == 1) {
				t.Errorf("got the events %q, want one only if %s is replaced", w.replaced, tt.ip)
			}
		})
	}
}

// KubeVirt's ipam-extensions copies name from spec.config, even if it is absent.
func TestClaimOfUnnamedNetwork(t *testing.T) {
	w := newScene(t)
	w.newClaim("vm")
	c := w.mem.claims["ns/vm"]
	c.Spec.Network = ""
	w.mem.claims["ns/vm"] = c
	const want = `IPAMClaim ns/vm: spec.network is empty; set "name": "net" in spec.config of network ns/net, and the same value in the claim`
	if err := w.addWants(ErrClaim, w.a, w.launcher("vmi"), withClaim(one, "vm")).err; !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %q, want %q", err, want)
	}
}

func TestSticky(t *testing.T) {
	w := newScene(t)
	w.startOperator()
	w.del(w.add(w.a, w.barePod(), sticky(one))) // not in a StatefulSet
	w.leasesAfter(time.Second, 0)
	w.del(w.add(w.a, w.replica("web-0"), sticky(one)))
	clear(w.pods)
	w.leasesAfter(time.Hour, 1)
	w.reason("kept by IPAMClaim ns/web-0.net1")
	w.addWants(ErrFull, w.b, w.replica("web-1"), sticky(one))
	w.add(w.b, w.replica("web-0"), sticky(one))

	name := stickyName("web-0", "Data_0")
	const stored = "web-0.08eac10c4e5d5d8a" // with another name, the pod would get new addresses after an upgrade
	if errs := validation.IsDNS1123Subdomain(name); len(errs) > 0 || name != stored {
		t.Errorf("claim name %q, want %q: %v", name, stored, errs)
	}
}
