// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/filter"
)

const (
	filterTable = "weft-policy"
	// formerFilterTable is what multi-networkpolicy-nftables leaves in a pod when it is removed.
	formerFilterTable = "multi_networkpolicy"
	objectCounter     = 1 // NFT_OBJECT_COUNTER
)

// SetFilters replaces the namespace's filters in one transaction, and keeps their counters. Without links,
// it removes the tables. It returns the FilterGeneration after the change.
func (t Tables) SetFilters(links []filter.Link) (generation uint32, err error) {
	s, err := t.open()
	if err != nil {
		return 0, err
	}
	// After a deletion, closing waits for the kernel to free the old rules. The new ones are already in force.
	// https://git.kernel.org/netdev/net/c/2c9f0293280e
	defer func() { go s.close() }()
	families := byTableFamily(links)
	batch, err := filterBatch(s, families)
	if err == nil && len(batch) > 0 {
		err = s.commit(batch)
	}
	switch {
	case err == nil:
		return s.generation()
	case err != unix.ENOENT && err != unix.EOPNOTSUPP && err != unix.EPROTO: //nolint:errorlint // the kernel's own answer
		return 0, fmt.Errorf("write nftables table %s: %w", filterTable, err)
	case len(families[unix.NFPROTO_BRIDGE]) > 0:
		return 0, fmt.Errorf("write nftables table %s: %v; a VM needs the kernel modules nf_conntrack_bridge, nft_meta_bridge and nft_ct", filterTable, err) //nolint:errorlint // ENOENT must not read as a missing namespace
	}
	return 0, fmt.Errorf("write nftables table %s: %v; the kernel needs the modules nf_tables and nft_ct", filterTable, err) //nolint:errorlint // as above
}

// byTableFamily returns the links that the filter table of each nftables family has.
func byTableFamily(links []filter.Link) map[uint8][]filter.Link {
	var bridged []filter.Link
	for _, l := range links {
		if l.Bridged != "" {
			bridged = append(bridged, filter.Link{Name: l.Bridged, Sides: l.Sides, Detours: l.Detours})
		}
	}
	return map[uint8][]filter.Link{unix.NFPROTO_INET: links, unix.NFPROTO_BRIDGE: bridged}
}

// RemoveFilters removes the namespace's filters. Unlike SetFilters, it leaves the table of
// multi-networkpolicy-nftables, which may be taking over.
func (t Tables) RemoveFilters() error {
	for _, family := range []uint8{unix.NFPROTO_INET, unix.NFPROTO_BRIDGE} {
		if err := t.commit(message(unix.NFT_MSG_DELTABLE, family, filterTable)); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("remove nftables table %s: %w", filterTable, err)
		}
	}
	return nil
}

// filterBatch encodes the requests that turn the existing tables into those for the links of each family.
func filterBatch(s socket, links map[uint8][]filter.Link) (batch []byte, err error) {
	tables, err := s.list(unix.NFT_MSG_GETTABLE, unix.NFPROTO_UNSPEC)
	if err != nil {
		return nil, err
	}
	exists := func(family uint8, name string) bool {
		return slices.ContainsFunc(tables, func(o object) bool { return o.family == family && o.table() == name })
	}
	// A packet must pass every table, so the old rules in this one would go on dropping what a policy now allows.
	if exists(unix.NFPROTO_INET, formerFilterTable) {
		batch = deleteTable(unix.NFPROTO_INET, formerFilterTable)
	}
	for family, own := range links {
		w := &filterWriter{family: family, batch: batch}
		switch had := exists(family, filterTable); {
		case had && len(own) == 0:
			w.add(unix.NFT_MSG_DELTABLE)
		case had:
			if err := w.empty(s); err != nil {
				return nil, err
			}
			fallthrough
		case len(own) > 0:
			w.fill(own)
		}
		batch = w.batch
	}
	return batch, nil
}

// empty deletes all but the counters and the base chains. Packets would pass while those are replaced.
func (w *filterWriter) empty(s socket) error {
	// The rules go first, because the kernel does not delete a chain or a set that a rule refers to.
	w.add(unix.NFT_MSG_DELRULE)
	baseChains := []string{hooks[filter.Ingress].chain, hooks[filter.Egress].chain, detourHook}
	for _, kind := range []struct{ get, remove, name int }{
		{unix.NFT_MSG_GETCHAIN, unix.NFT_MSG_DELCHAIN, unix.NFTA_CHAIN_NAME},
		{unix.NFT_MSG_GETSET, unix.NFT_MSG_DELSET, unix.NFTA_SET_NAME},
	} {
		objects, err := s.list(kind.get, w.family)
		if err != nil {
			return err
		}
		for _, o := range objects {
			if name := o.text(kind.name); o.table() == filterTable && !slices.Contains(baseChains, name) {
				w.add(kind.remove, stringAttr(kind.name, name))
			}
		}
	}
	return nil
}

// FilterGeneration returns a number that changes with any nftables rule of the namespace.
func (t Tables) FilterGeneration() (uint32, error) {
	s, err := t.open()
	if err != nil {
		return 0, err
	}
	defer s.close()
	return s.generation()
}

// Dropped returns the packets that the filter of each link has dropped, by the direction of their connection.
func (t Tables) Dropped(links []filter.Link) ([][2]uint64, error) {
	s, err := t.open()
	if err != nil {
		return nil, err
	}
	defer s.close()
	objects, err := s.list(unix.NFT_MSG_GETOBJ, unix.NFPROTO_UNSPEC)
	if err != nil {
		return nil, fmt.Errorf("list nftables counters: %w", err)
	}
	counters := map[string]uint64{}
	for _, o := range objects {
		if packets := parseAttrs(o.attrs[unix.NFTA_OBJ_DATA])[unix.NFTA_COUNTER_PACKETS]; o.table() == filterTable && len(packets) == 8 {
			counters[o.text(unix.NFTA_OBJ_NAME)] += binary.BigEndian.Uint64(packets)
		}
	}
	dropped := make([][2]uint64, len(links))
	for i, l := range links {
		for _, d := range filter.Directions() {
			dropped[i][d] = counters[sideName(l.Name, d)] + counters[sideName(l.Bridged, d)]
		}
	}
	return dropped, nil
}
