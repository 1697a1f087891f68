// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import (
	"math/big"
	"net/netip"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	whereaboutsGroup   = "whereabouts.cni.cncf.io"
	whereaboutsVersion = whereaboutsGroup + "/v1alpha1"
)

func pools() rest.Resource { return rest.NewResource("IPPool", whereaboutsVersion, "ippools") }

func reservations() rest.Resource {
	return rest.NewResource("OverlappingRangeIPReservation", whereaboutsVersion, "overlappingrangeipreservations")
}

func slicePools() rest.Resource {
	return rest.NewResource("NodeSlicePool", whereaboutsVersion, "nodeslicepools")
}

// pool is an IPPool.
type pool struct {
	metav1.TypeMeta
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Range netip.Prefix `json:"range"`
		// Allocations is keyed by the decimal offset from the start of Range.
		Allocations map[string]allocation `json:"allocations"`
	} `json:"spec"`
}

type allocation struct {
	Container string `json:"id"`
	podInterface
}

type podInterface struct {
	Pod       string `json:"podref"` // namespace/name
	Interface string `json:"ifname,omitempty"`
}

// reservation is an OverlappingRangeIPReservation. Only its name has the space and the address.
type reservation struct {
	metav1.TypeMeta
	metav1.ObjectMeta `json:"metadata"`
	Spec              podInterface `json:"spec"`
}

// slicePool is a NodeSlicePool.
type slicePool struct {
	metav1.ObjectMeta `json:"metadata"`
	Status            struct {
		Allocations []struct {
			Node  string       `json:"nodeName"`
			Range netip.Prefix `json:"sliceRange"`
		} `json:"allocations"`
	} `json:"status"`
}

func newPool(namespace, name string, subnet netip.Prefix) *pool {
	p := &pool{}
	p.APIVersion = whereaboutsVersion
	p.Kind = pools().Kind
	p.Namespace = namespace
	p.Name = name
	p.Spec.Range = subnet
	p.Spec.Allocations = map[string]allocation{}
	return p
}

func newReservation(namespace, name string, user podInterface) *reservation {
	r := &reservation{Spec: user}
	r.APIVersion = whereaboutsVersion
	r.Kind = reservations().Kind
	r.Namespace = namespace
	r.Name = name
	return r
}

// poolName returns the name of an IPPool. node is empty unless subnet is a node's slice.
func poolName(space, node string, subnet netip.Prefix) string {
	return prefixed(space, prefixed(node, strings.NewReplacer(":", "-", "/", "-").Replace(subnet.String())))
}

func reservationName(a address) string {
	name := strings.ReplaceAll(a.ip.String(), ":", "-")
	if strings.HasSuffix(name, "-") {
		name += "0"
	}
	return prefixed(a.space, name)
}

func prefixed(prefix, name string) string {
	if prefix == "" {
		return name
	}
	return prefix + "-" + name
}

// prefix returns the part of the name before the range: the space, and for a slice also the node.
func (p *pool) prefix() string {
	return strings.TrimSuffix(strings.TrimSuffix(p.Name, poolName("", "", p.Spec.Range)), "-")
}

// at returns the address at an offset, and whether it is in the pool's range.
func (p *pool) at(offset string) (netip.Addr, bool) {
	n, err := strconv.ParseUint(offset, 10, 64)
	first := p.Spec.Range.Addr()
	sum := new(big.Int).SetUint64(n)
	sum.Add(sum, number(first))
	if err != nil || sum.BitLen() > first.BitLen() {
		return netip.Addr{}, false
	}
	ip, _ := netip.AddrFromSlice(sum.FillBytes(first.AsSlice()))
	return ip, p.Spec.Range.Contains(ip)
}

// offset returns the key of ip, and whether whereabouts can read it back.
func (p *pool) offset(ip netip.Addr) (string, bool) {
	n := new(big.Int).Sub(number(ip), number(p.Spec.Range.Addr()))
	return n.String(), n.IsInt64()
}

func number(ip netip.Addr) *big.Int { return new(big.Int).SetBytes(ip.AsSlice()) }

// addresses returns every address that has this reservation's name. For example, "a-fd00--1" is
// both a:fd00::1 and fd00::1 in space a.
func (r *reservation) addresses() []address {
	var all []address
	parts := strings.Split(r.Name, "-")
	for i := range parts {
		if ip, err := netip.ParseAddr(strings.Join(parts[i:], ":")); err == nil {
			all = append(all, address{strings.Join(parts[:i], "-"), ip})
		}
	}
	return all
}
