// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

// plan finds the links and checks their names before anything moves.
func (h *Handover) plan(ctx context.Context, s Sandbox, ns kernel.Namespace, rows []device.Allocation) (record.Handover, error) {
	body := record.Handover{PodUID: s.PodUID, SandboxID: s.ID, Namespace: ns}
	body.Silent, _ = h.cfg.Migrating(s.PodUID)

	taken := map[string]string{}
	for _, name := range s.Reserved {
		taken[name] = "another network of the pod"
	}
	there, err := h.cfg.Kernel.Links(ns)
	if err != nil {
		return body, fmt.Errorf("list the links of sandbox %s: %w", s.ID, err)
	}
	for _, l := range there {
		taken[l.Name] = "an existing interface in the pod"
		for _, name := range l.AltNames {
			taken[name] = "an alternative name of interface " + l.Name
		}
	}

	var errs []error
	for _, row := range rows {
		m := h.cfg.Managers[row.Manager]
		name := podName(m, row)
		if by, ok := taken[name]; ok {
			errs = append(errs, fmt.Errorf("device %s of pool %s: podIfName %q is taken by %s", row.DeviceName, row.Pool, name, by))
			continue
		}
		taken[name] = "device " + row.DeviceName

		link, err := h.find(ctx, m, row)
		if err != nil {
			errs = append(errs, fmt.Errorf("device %s of pool %s: %w", row.DeviceName, row.Pool, err))
			continue
		}
		if err := checkUnused(row.Manager, link); err != nil {
			errs = append(errs, fmt.Errorf("device %s of pool %s: %w", row.DeviceName, row.Pool, err))
			continue
		}
		l, err := linkOf(m, row, link)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		body.Links = append(body.Links, l)
	}
	return body, errors.Join(errs...)
}

// resolveSalvaged marks a salvaged record done if all links are up in the sandbox; otherwise Attach
// rolls it back. A lost record is rewritten from the sandbox's links. Including a link that a CNI
// plugin moved is harmless, because it is back on the host before it is returned.
func (h *Handover) resolveSalvaged(rec *journal.Record, s Sandbox, ns kernel.Namespace, rows []device.Allocation, lost bool) error {
	if old, err := bodyOf(rec.State()); !lost && (err != nil || old == nil || !old.Salvaged || old.Namespace != ns) {
		return nil //nolint:nilerr // undo reports it
	}

	there := 0
	body := record.Handover{PodUID: s.PodUID, SandboxID: s.ID, Namespace: ns, Salvaged: true}
	if _, finished := outstanding(rec.State(), &body); finished {
		return nil
	}

	for _, row := range rows {
		m := h.cfg.Managers[row.Manager]
		link, err := m.Link(ns, row.PreparedDevice, row.Saved)
		if err != nil {
			continue
		}
		l, err := linkOf(m, row, link)
		if err != nil {
			return err
		}
		body.Links = append(body.Links, l)
		if link.Up {
			there++
		}
	}

	if lost && len(body.Links) > 0 {
		if err := begin(rec, body); err != nil {
			return err
		}
	}
	if there < len(rows) {
		return nil
	}
	return rec.Append(journal.Phase{Phase: journal.Done, Item: journal.WholeCall})
}

// linkOf builds the record entry for a link.
func linkOf(m device.Manager, row device.Allocation, link kernel.Link) (record.Link, error) {
	dev, err := json.Marshal(row.PreparedDevice)
	if err != nil {
		return record.Link{}, fmt.Errorf("device %s: %w", row.DeviceName, err)
	}
	original := originalState(m.HostState(row.PreparedDevice, row.Saved), link)
	if row.Config.MAC != "" && row.Manager == device.SRIOV {
		original.MAC = nil // the PF enforces the claim's MAC until Free
	}
	return record.Link{
		ClaimUID: string(row.ClaimUID),
		Pool:     row.Pool,
		Device:   row.DeviceName,
		ShareID:  row.ShareID,
		Manager:  string(row.Manager),
		Dev:      dev,
		Saved:    row.Saved,
		PCI:      link.PCI,
		Index:    link.Index,
		Home:     original,
		PodName:  podName(m, row),
	}, nil
}

func begin(rec *journal.Record, body record.Handover) error {
	text, err := json.Marshal(body)
	if err == nil {
		err = rec.Begin(journal.Intent{PodUID: body.PodUID, Body: text})
	}
	if err != nil {
		return fmt.Errorf("record hand-over: %w", err)
	}
	return nil
}

// originalState prefers the manager's saved state and falls back to the link's current state.
func originalState(known kernel.LinkState, link kernel.Link) kernel.LinkState {
	if known.Name == "" {
		return kernel.StateOf(link)
	}
	return known
}

// find returns a device's link on the host, recreating one that was destroyed with an earlier sandbox.
func (h *Handover) find(ctx context.Context, m device.Manager, row device.Allocation) (kernel.Link, error) {
	link, err := m.Link(host(), row.PreparedDevice, row.Saved)
	if !errors.Is(err, kernel.ErrNoLink) {
		return link, err
	}
	if _, err := m.Setup(ctx, row.PreparedDevice, row.Config, row.Saved); err != nil {
		return link, fmt.Errorf("repeat setup: %w", err)
	}
	return m.Link(host(), row.PreparedDevice, row.Saved)
}

// execute writes the intent and moves the links, rolling back on error.
func (h *Handover) execute(ctx context.Context, rec *journal.Record, body record.Handover, rows []device.Allocation) (given []AttachedLink, err error) {
	if err := begin(rec, body); err != nil {
		return nil, err
	}
	for i, l := range body.Links {
		link, err := h.move(ctx, rec, body, i, rows[i])
		if err != nil {
			err = fmt.Errorf("device %s of pool %s, interface %s: %w", l.Device, l.Pool, l.PodName, err)
			if undone := h.rollback(ctx, rec, nil); undone != nil {
				err = errors.Join(err, fmt.Errorf("undo the hand-over: %w", undone))
			}
			return nil, err
		}
		given = append(given, attachedLink(rows[i], link))
	}
	if err := ctx.Err(); err != nil { // the caller has given up and would not learn of the success
		return nil, errors.Join(context.Cause(ctx), h.rollback(ctx, rec, nil))
	}
	if err := rec.Append(journal.Phase{Phase: journal.Done, Item: journal.WholeCall}); err != nil {
		return nil, errors.Join(fmt.Errorf("record hand-over: %w", err), h.rollback(ctx, rec, nil))
	}
	h.cfg.Log.InfoContext(ctx, "moved devices into the pod", "pod_uid", body.PodUID, "sandbox", body.SandboxID, "links", len(given))
	return given, nil
}

func (h *Handover) move(ctx context.Context, rec *journal.Record, body record.Handover, i int, row device.Allocation) (kernel.Link, error) {
	if err := ctx.Err(); err != nil {
		return kernel.Link{}, context.Cause(ctx)
	}
	l := body.Links[i]
	if !attempting(rec.State(), i) { // or endless retries would grow the record
		if err := rec.Append(journal.Phase{Phase: journal.Attempting, Item: i}); err != nil {
			return kernel.Link{}, err
		}
	}
	link, err := h.cfg.Kernel.Move(host(), l.Index, body.Namespace, l.PodName)
	if err != nil {
		return link, err
	}
	return link, h.finishMove(ctx, rec, body.Namespace, i, link, row)
}

// finishMove configures a link that has just entered the sandbox and brings it up.
func (h *Handover) finishMove(ctx context.Context, rec *journal.Record, ns kernel.Namespace, i int, link kernel.Link, row device.Allocation) error {
	if err := h.configure(ctx, ns, link, row); err != nil {
		return err
	}
	if err := h.cfg.Kernel.SetUp(ns, link.Index, true); err != nil {
		return err
	}
	return rec.Append(journal.Phase{Phase: journal.Done, Item: i})
}

// configure gives a link in the sandbox its RDMA device and the claim's settings. The kernel
// discards addresses, routes and sysctls when the link leaves, so they need no undo. Rules
// stay, but select a table that is then empty.
func (h *Handover) configure(ctx context.Context, ns kernel.Namespace, link kernel.Link, row device.Allocation) error {
	if rdma := device.RDMAOf(h.cfg.Managers[row.Manager], row.PreparedDevice, row.Saved); rdma.Name != "" {
		if err := h.cfg.Kernel.MoveRDMA(rdma.Name, host(), ns); err != nil {
			return err
		}
		if h.claims != nil { // the move renumbers the device's nodes
			if err := h.claims.RefreshCDI([]device.Allocation{row}); err != nil {
				return err
			}
		}
	}

	migrating, _ := h.cfg.Migrating(string(row.PodUID))
	if migrating {
		h.silence(ctx, ns, link.Name, row)
		row.Probe = false
		row.Picked = nil
	}

	settings, ok := linkSettings(row)
	if !ok {
		return nil
	}
	if err := h.probe(ctx, ns, link, row); err != nil {
		return err
	}

	settings.Siblings = h.siblingDestinations(row)
	settings.OwnTable = needsOwnTable(row.Config.SourceRouting, settings)
	err := h.cfg.Kernel.Configure(ns, link.Index, settings)
	if errors.Is(err, kernel.ErrNoRules) {
		h.cfg.Log.WarnContext(ctx, "packets from a claimed interface's address can leave by another one; "+
			"the kernel needs CONFIG_IP_MULTIPLE_TABLES and CONFIG_IPV6_MULTIPLE_TABLES", "claim", row.Claim.String(), "interface", link.Name)
		err = nil
	}

	if err == nil && len(settings.Addrs) > 0 && !migrating {
		h.announce(ns, link.Name)
	}
	return err
}

// linkSettings combines a claim's parameters with its leases. It returns false if there are neither.
func linkSettings(row device.Allocation) (kernel.LinkConfig, bool) {
	settings, ok := device.LinkConfig(row.Config)
	settings.Addrs = slices.Concat(settings.Addrs, row.Addrs)
	// The claim's own routes come last, so that they replace the network's.
	settings.Routes = slices.Concat(row.Routes, settings.Routes)
	return settings, ok || len(row.Addrs) > 0
}

// siblingDestinations returns what the pod's other claimed devices reach.
func (h *Handover) siblingDestinations(row device.Allocation) (all []netip.Prefix) {
	for _, other := range h.cfg.Store.OfPod(row.PodUID) {
		if other.Key() != row.Key() {
			settings, _ := linkSettings(other)
			all = append(all, settings.Destinations()...)
		}
	}
	return all
}

// needsOwnTable reports, unless the claim chooses, whether a sibling reaches one of the link's destinations, as
// the rails of a GPU node do. The main table alone would send the packets of both through one of them.
func needsOwnTable(choice v2alpha1.Switch, c kernel.LinkConfig) bool {
	if len(c.Addrs) == 0 || choice == v2alpha1.Off {
		return false
	}
	return choice == v2alpha1.On || slices.ContainsFunc(c.Destinations(), func(dst netip.Prefix) bool { return slices.Contains(c.Siblings, dst) })
}
