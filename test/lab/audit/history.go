// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// keptUnused is how long a claim must keep its addresses while its pod runs without the network.
const keptUnused = time.Hour

// History compares each snapshot with the earlier ones. The zero value has none.
type History struct {
	pods     map[user][]netip.Addr
	sticky   map[user]*kept // by the UID of the StatefulSet
	networks map[string]Network
	had      map[string][]netip.Addr // by pod name, on any network
}

// user is a pod on a network.
type user struct {
	uid          types.UID
	pod, network string
}

// kept holds the addresses that a StatefulSet's next pod must get.
type kept struct {
	addresses []netip.Addr
	used      time.Time
	left      bool // the pod has since run without the network
}

func (n Network) allows(a netip.Addr) bool { return n.Allows == nil || n.Allows(a) }

// Restart allows a pod other addresses, except for sticky ones, because it gets a new sandbox.
func (h *History) Restart(pod types.UID) {
	maps.DeleteFunc(h.pods, func(u user, _ []netip.Addr) bool { return u.uid == pod })
}

// Check records the snapshot's leased addresses. It returns an error if a pod's have changed without an
// unplug, if a new interface has one that its network does not allow, or if a StatefulSet's pod did not
// get back a sticky one that it does allow, or an earlier one. An interface may have started before or after an edit of its
// network since the last snapshot.
func (h *History) Check(s Snapshot) error {
	if h.pods == nil {
		h.pods = map[user][]netip.Addr{}
		h.sticky = map[user]*kept{}
		h.had = map[string][]netip.Addr{}
	}
	before := h.networks
	h.networks = map[string]Network{}
	for _, n := range s.Networks {
		h.networks[n.Name] = n
	}
	h.forget(s)
	all, _ := s.attachments()
	var errs []error
	for _, a := range all {
		was, known := before[a.network.Name]
		if !known {
			was = a.network
		}
		if a.network.Leased {
			errs = append(errs, h.check(a, was))
		}
	}
	return errors.Join(errs...)
}

// forget drops what unplugged and no longer sticky networks need not keep.
func (h *History) forget(s Snapshot) {
	maps.DeleteFunc(h.sticky, func(u user, _ *kept) bool { return !h.networks[u.network].Sticky })
	for pod := range s.running {
		maps.DeleteFunc(h.pods, func(u user, _ []netip.Addr) bool {
			return u.uid == pod.UID && !slices.Contains(Requested(pod), u.network)
		})
		for u, k := range h.sticky {
			k.left = k.left || u.pod == pod.Name && !slices.Contains(Requested(pod), u.network)
		}
	}
}

func (h *History) check(a attachment, was Network) error {
	u := user{a.pod.UID, a.pod.Name, a.network.Name}
	want, running := h.pods[u]
	h.pods[u] = a.Addresses
	if owner := metav1.GetControllerOf(a.pod); a.network.Sticky && owner != nil && owner.Kind == "StatefulSet" {
		u.uid = owner.UID
		if k := h.sticky[u]; k != nil && !running && (!k.left || time.Since(k.used) < keptUnused) {
			want = h.stillDue(k, a, was)
		}
		h.had[u.pod] = union(h.had[u.pod], a.Addresses)
		h.sticky[u] = &kept{addresses: a.Addresses, used: time.Now()}
	}
	if slices.ContainsFunc(want, func(old netip.Addr) bool { return !slices.Contains(a.Addresses, old) }) {
		return fmt.Errorf("%s has %s on %s, want its earlier addresses %s", a, a.Addresses, a.network.Name, want)
	}
	for _, address := range a.Addresses {
		if !running && was.Leased && !was.allows(address) && !a.network.allows(address) {
			return fmt.Errorf("%s got %s, which %s does not allow", a, address, a.network.Name)
		}
	}
	return nil
}

// stillDue returns the kept addresses that a new pod must get: those that the network still allows, unless an
// earlier address of that family has returned.
func (h *History) stillDue(k *kept, a attachment, was Network) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(k.addresses), func(old netip.Addr) bool {
		returned := func(now netip.Addr) bool { return now.Is4() == old.Is4() && slices.Contains(h.had[a.pod.Name], now) }
		return !was.allows(old) || !a.network.allows(old) || slices.ContainsFunc(a.Addresses, returned)
	})
}

func union(a, b []netip.Addr) []netip.Addr {
	return slices.Compact(slices.SortedFunc(slices.Values(slices.Concat(a, b)), netip.Addr.Compare))
}
