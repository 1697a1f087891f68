// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/rest"
)

// idleTime is how long a claim must have had no holder before its pod is read, and the time between reads.
// A network that is unplugged for less keeps its addresses.
const idleTime = 10 * time.Minute

// pruner removes from IPAMClaims the addresses that nothing uses any more. The Collector then deletes
// their leases.
type pruner struct {
	store interface {
		Get(ctx context.Context, name string) (*lease.Lease, error)
		UpdateClaim(ctx context.Context, c lease.Claim) error
	}
	pods rest.Finder
	log  *slog.Logger
	idle map[types.UID]time.Time // since when, or since the last read of the pod
}

// prune updates claims in place and returns the first error. Its arguments may be stale.
func (p *pruner) prune(ctx context.Context, leases []*lease.Lease, claims []lease.Claim, networks []lease.Network) (first error) {
	byClaim, byName, byCNIName := map[string][]*lease.Lease{}, map[string]lease.Network{}, map[string][]lease.Network{}
	for _, l := range leases {
		if l.Spec.Claim != nil {
			byClaim[l.Spec.Claim.String()] = append(byClaim[l.Spec.Claim.String()], l)
		}
	}
	for _, n := range networks {
		byName[n.Name], byCNIName[n.CNIName] = n, append(byCNIName[n.CNIName], n)
	}
	wasIdle := p.idle
	p.idle = map[types.UID]time.Time{}
	for i := range claims {
		c := &claims[i]
		own := byClaim[c.Namespace+"/"+c.Name]
		var err error
		var unused bool
		if held := slices.DeleteFunc(slices.Clone(own), idle); len(held) > 0 {
			unused = complete(c, held, byName[held[0].Spec.Network])
		} else if len(own) > 0 && len(c.Status.IPs) > 0 {
			p.idle[c.UID] = cmp.Or(wasIdle[c.UID], time.Now())
			n := byName[own[0].Spec.Network]
			n.Name = own[0].Spec.Network // the NAD may be gone
			unused, err = p.abandoned(ctx, c, append([]lease.Network{n}, byCNIName[c.Spec.Network]...))
		}
		if unused {
			err = p.removeIdle(ctx, c, own)
		}
		if err != nil && !errors.Is(err, lease.ErrConflict) && !errors.Is(err, lease.ErrMissing) && first == nil {
			first = fmt.Errorf("release the unused addresses of IPAMClaim %s/%s: %w", c.Namespace, c.Name, err)
		}
	}
	return first
}

func idle(l *lease.Lease) bool { return len(l.Spec.Holders) == 0 }

// complete reports whether the claim's interface holds an address for each range of its network, so that
// it needs none of the claim's others. That is false while a pod has only some, as during ADD and DEL.
func complete(c *lease.Claim, held []*lease.Lease, n lease.Network) bool {
	inUse := slices.DeleteFunc(c.Addresses(), func(addr netip.Addr) bool { return !leased(held, addr) })
	return len(n.Ranges) > 0 && len(inUse) >= len(n.Ranges) && len(inUse) < len(c.Status.IPs) &&
		!slices.ContainsFunc(n.Ranges, func(r ipam.Range) bool { return !slices.ContainsFunc(inUse, r.Contains) })
}

func leased(leases []*lease.Lease, addr netip.Addr) bool {
	return slices.ContainsFunc(leases, func(l *lease.Lease) bool { return l.Spec.Address == addr.String() })
}

// abandoned reports whether a sticky claim without holders will get none: its network is no longer
// sticky, or its pod runs without that network. networks are the NAD of the claim's leases, and then
// those with the claim's CNI name.
func (p *pruner) abandoned(ctx context.Context, c *lease.Claim, networks []lease.Network) (bool, error) {
	q, ok := podsOf(c)
	switch {
	case !ok:
		return false, nil
	case networks[0].Type != "" && !slices.ContainsFunc(networks, func(n lease.Network) bool { return n.Keeps }):
		return true, nil
	case time.Since(p.idle[c.UID]) < idleTime:
		return false, nil
	}
	p.idle[c.UID] = time.Now()
	pods, err := rest.List[corev1.Pod](ctx, p.pods, q)
	pods = slices.DeleteFunc(pods, func(pod corev1.Pod) bool { return facts.Finished(pod.Status.Phase) })
	return len(pods) > 0 && !slices.ContainsFunc(pods, func(pod corev1.Pod) bool { return mayUse(&pod, networks) }), err
}

// podsOf returns the query for the pods that a claim is named after, if an agent has created the claim.
func podsOf(c *lease.Claim) (rest.Query, bool) {
	q := rest.Query{Resource: rest.Pods(), Namespace: c.Namespace}
	if len(c.OwnerReferences) != 1 || len(c.Finalizers) > 0 {
		return q, false
	}
	switch owner := c.OwnerReferences[0]; owner.Kind {
	case "StatefulSet":
		ordinal, _, _ := strings.Cut(strings.TrimPrefix(c.Name, owner.Name), ".")
		q.Fields = "metadata.name=" + owner.Name + ordinal
		return q, c.Sticky(owner.Name + ordinal)
	case "VirtualMachine":
		q.Labels = "vm.kubevirt.io/name=" + owner.Name
		return q, c.Sticky(owner.Name) && len(owner.Name) <= validation.LabelValueMaxLength
	}
	return q, false
}

// mayUse is false only if a pod runs, and neither requests nor reports a NAD with the name of one of the
// networks. A ResourceClaim can name a NAD too.
func mayUse(pod *corev1.Pod, networks []lease.Network) bool {
	status := pod.Annotations[plan.StatusAnnotation]
	words := strings.FieldsFunc(status+" "+pod.Annotations[plan.NetworksAnnotation], func(r rune) bool { return strings.ContainsRune("\" ,/@\t\r\n", r) })
	return pod.Status.Phase != corev1.PodRunning || status == "" || len(pod.Spec.ResourceClaims) > 0 ||
		slices.ContainsFunc(networks, func(n lease.Network) bool { return slices.Contains(words, path.Base(n.Name)) })
}

// removeIdle removes the claim's addresses that have no holder, which it confirms with live reads.
func (p *pruner) removeIdle(ctx context.Context, c *lease.Claim, own []*lease.Lease) error {
	var held []*lease.Lease
	for _, l := range own {
		if idle(l) {
			live, err := p.store.Get(ctx, l.Name)
			if err != nil || !idle(live) {
				return err
			}
		} else {
			held = append(held, l)
		}
	}
	next := *c
	next.Status.IPs = []string{}
	for i, addr := range c.Addresses() {
		if leased(held, addr) {
			next.Status.IPs = append(next.Status.IPs, c.Status.IPs[i])
		}
	}
	if err := p.store.UpdateClaim(ctx, next); err != nil {
		return err
	}
	p.log.InfoContext(ctx, "removed unused addresses from an IPAMClaim", "claim", c.Namespace+"/"+c.Name, "before", c.Status.IPs, "now", next.Status.IPs)
	*c = next
	return nil
}
