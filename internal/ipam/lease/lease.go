// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v1alpha1"
)

type (
	// Lease reserves one address.
	Lease = v1alpha1.AddressLease
	// Holder is an interface that uses a lease.
	Holder = v1alpha1.Holder
	// Reference names a pod or an IPAMClaim.
	Reference = v1alpha1.Reference
)

const (
	blockBits    = 10
	maxLabelName = 63
)

// Name returns the name of an address's lease. All versions of Weft must agree on it.
func Name(space string, addr netip.Addr) string {
	if addr.Is4() {
		return digest(space) + "." + addr.String()
	}
	return digest(space) + "." + hex.EncodeToString(addr.AsSlice())
}

// addressOf returns the address in a lease's name, or the zero Addr.
func addressOf(name string) netip.Addr {
	_, text, _ := strings.Cut(name, ".")
	if addr, err := netip.ParseAddr(text); err == nil {
		return addr
	}
	if b, err := hex.DecodeString(text); err == nil && len(b) == 16 {
		return netip.AddrFrom16([16]byte(b))
	}
	return netip.Addr{}
}

func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:8])
}

func blockOf(addr netip.Addr) netip.Prefix {
	return netip.PrefixFrom(addr, addr.BitLen()-blockBits).Masked()
}

// blockName returns the value of the block label.
func blockName(space string, addr netip.Addr) string { return Name(space, blockOf(addr).Addr()) }

// NodeLabel returns the key of the label on the leases that a node holds.
func NodeLabel(node string) string {
	if len(node) > maxLabelName {
		node = digest(node)
	}
	return v1alpha1.HolderLabelPrefix + node
}

// Object returns a new lease with its name and labels.
func Object(space, network string, addr netip.Addr, holders ...Holder) *Lease {
	l := &Lease{
		APIVersion: v1alpha1.GroupVersion().String(), Kind: v1alpha1.LeaseKind,
		Name: Name(space, addr), Labels: map[string]string{v1alpha1.BlockLabel: blockName(space, addr)},
		Spec: v1alpha1.LeaseSpec{Space: space, Address: addr.String(), Network: network, Holders: holders},
	}
	for _, holder := range holders {
		l.Labels[NodeLabel(holder.Node)] = ""
	}
	return l
}

// appendSpaces adds the spaces of a network's leases that are not yet in spaces.
func appendSpaces(spaces []string, leases []*Lease, network string) []string {
	for _, l := range leases {
		if l.Spec.Network == network && !slices.Contains(spaces, l.Spec.Space) {
			spaces = append(spaces, l.Spec.Space)
		}
	}
	return spaces
}

// withHolders returns a copy of l with other holders and matching labels.
func withHolders(l *Lease, holders []Holder) *Lease {
	next := *l
	next.Labels = map[string]string{}
	maps.Copy(next.Labels, l.Labels)
	for _, holder := range l.Spec.Holders {
		delete(next.Labels, NodeLabel(holder.Node))
	}
	for _, holder := range holders {
		next.Labels[NodeLabel(holder.Node)] = ""
	}
	next.Spec.Holders = holders
	return &next
}

// noBackup is the label with which Velero skips an object. A restored lease would make its pod wait for a holder
// that no longer exists.
const noBackup = "velero.io/exclude-from-backup"

// WithoutBackup returns l if it has the label that keeps it out of backups, and otherwise a copy that has.
func WithoutBackup(l *Lease) *Lease {
	if l.Labels[noBackup] != "" {
		return l
	}
	next := l.DeepCopy()
	metav1.SetMetaDataLabel(&next.ObjectMeta, noBackup, "true")
	return next
}
