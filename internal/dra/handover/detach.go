// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/wake"
)

// Detach returns a sandbox's links to the host. An unknown sandbox is not an error.
func (h *Handover) Detach(ctx context.Context, sandboxID string) error {
	return h.DetachIf(ctx, sandboxID, func() bool { return true })
}

// DetachIf calls ended under the pod's lock and detaches only if it returns true. A repeated CNI ADD
// may have revived the sandbox.
func (h *Handover) DetachIf(ctx context.Context, sandboxID string, ended func() bool) (err error) {
	start := time.Now()
	_, body, err := h.read(journal.Key(sandboxID))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, broken := errors.AsType[*journal.CorruptError](err); broken {
		return h.returnLinks(ctx, journal.Key(sandboxID), nil) // reports and quarantines the record
	}
	if err != nil || body == nil {
		return err
	}
	defer func() { h.cfg.Observe("detach", len(body.Links), time.Since(start), err) }()
	unlock, err := h.pods.lock(ctx, body.PodUID)
	if err != nil {
		return err
	}
	defer unlock()
	if !ended() {
		return nil
	}
	return h.returnLinks(ctx, journal.Key(sandboxID), nil)
}

// Return moves a claim's links to the host from whichever sandbox has them. If claims.Ready already
// rejects the pod, no link enters it afterwards.
func (h *Handover) Return(ctx context.Context, claimUID, podUID string) error {
	// Wait for an Attach that passed Ready but has not written its record yet.
	unlock, err := h.pods.lock(ctx, podUID)
	if err != nil {
		return err
	}
	unlock()
	return h.each(func(key journal.Key, _ journal.State, body record.Handover) (err error) {
		of := func(l record.Link) bool { return l.ClaimUID == claimUID }
		if !slices.ContainsFunc(body.Links, of) {
			return nil
		}
		start := time.Now()
		defer func() { h.cfg.Observe("return", len(body.Links), time.Since(start), err) }()
		unlock, err := h.pods.lock(ctx, body.PodUID)
		if err != nil {
			return err
		}
		defer unlock()
		return h.returnLinks(ctx, key, of)
	})
}

// returnLinks opens a record and calls rollback. The caller holds the pod's lock.
func (h *Handover) returnLinks(ctx context.Context, key journal.Key, chosen func(record.Link) bool) (err error) {
	rec, _, err := h.openRecord(ctx, func() (*journal.Record, error) { return h.records.TryAcquire(key) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("hand-over to sandbox %s: %w", key, err)
	}
	defer func() { err = errors.Join(err, rec.Close()) }()
	return h.rollback(ctx, rec, chosen)
}

// rollback returns the chosen links (nil means all) and removes the record if none remain.
func (h *Handover) rollback(ctx context.Context, rec *journal.Record, chosen func(record.Link) bool) error {
	left, err := h.undo(ctx, rec, chosen)
	if left > 0 {
		return err
	}
	return errors.Join(err, rec.Forget())
}

// undo returns links to the host in reverse order, continuing past failures, and counts those that
// remain.
func (h *Handover) undo(ctx context.Context, rec *journal.Record, chosen func(record.Link) bool) (left int, err error) {
	// Finish even if the caller has given up.
	ctx = context.WithoutCancel(ctx)
	body, err := bodyOf(rec.State())
	if err != nil || body == nil {
		return len(rec.State().Intents), err
	}
	moved, _ := outstanding(rec.State(), body)
	var errs, unrecorded []error
	left = len(moved)
	for _, i := range slices.Backward(moved) {
		l := body.Links[i]
		if chosen != nil && !chosen(l) {
			continue
		}
		record.TryAppend(rec, journal.Phase{Phase: journal.Undoing, Item: i}, h.cfg.Log)
		if err := h.returnLink(ctx, l, body.Namespace); err != nil {
			errs = append(errs, fmt.Errorf("move device %s of pool %s to the host namespace: %w", l.Device, l.Pool, err))
			continue
		}
		left--
		if err := rec.Append(journal.Phase{Phase: journal.Undone, Item: i}); err != nil {
			unrecorded = append(unrecorded, fmt.Errorf("record the return of device %s of pool %s: %w", l.Device, l.Pool, err))
		}
	}
	if left > 0 { // the record stays, so a retry could touch a link that another pod has by then
		errs = append(errs, unrecorded...)
	}
	return left, errors.Join(errs...)
}

// returnLink moves one link to the host and restores its state. A link that no longer exists is not an
// error.
func (h *Handover) returnLink(ctx context.Context, l record.Link, ns kernel.Namespace) error {
	m := h.cfg.Managers[device.ManagerType(l.Manager)]
	if m == nil {
		return fmt.Errorf("unsupported device manager %q", l.Manager)
	}
	dev, err := m.RestoreDevice(l.Dev)
	if err != nil {
		return err
	}

	if err := h.returnRDMA(device.RDMAOf(m, dev, l.Saved).Name, ns); err != nil {
		return err
	}

	link, err := m.Link(ns, dev, l.Saved)
	switch {
	case err == nil:
		if link, err = h.moveToHost(ns, link, l); err != nil {
			return err
		}
	case errors.Is(err, kernel.ErrNoLink), errors.Is(err, fs.ErrNotExist):
		// The namespace is gone or the link has left it. The kernel may still be moving it.
		if link, err = h.await(ctx, m, dev, l); errors.Is(err, kernel.ErrNoLink) {
			return nil
		}
		if err != nil || checkUnused(m.Type(), link) != nil {
			return err // nil for a NIC in use, which restoring would disconnect
		}
	default:
		return err
	}
	return device.Restore(h.cfg.Kernel, link, l.Home, h.cfg.Log)
}

func (h *Handover) returnRDMA(name string, ns kernel.Namespace) error {
	if name == "" {
		return nil
	}
	if err := h.cfg.Kernel.MoveRDMA(name, ns, host()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil // the kernel returns the device by itself if the namespace is gone
}

// moveToHost moves a link out of a sandbox, under a temporary name if its own is taken. Alternative
// names added by the pod are removed first, because a conflict would block the move.
func (h *Handover) moveToHost(ns kernel.Namespace, link kernel.Link, l record.Link) (kernel.Link, error) {
	foreign := func(name string) bool { return !slices.Contains(l.Home.AltNames, name) }
	var strip error
	if slices.ContainsFunc(link.AltNames, foreign) {
		strip = h.strip(ns, link, slices.DeleteFunc(slices.Clone(link.AltNames), foreign))
	}
	moved, err := h.cfg.Kernel.Move(ns, link.Index, host(), l.Home.Name)
	if clash, ok := errors.AsType[*kernel.ClashError](err); ok {
		if clash.Name != l.Home.Name { // an original alternative name; Restore adds back the free ones
			strip = errors.Join(strip, h.strip(ns, link, nil))
		}
		moved, err = h.cfg.Kernel.Move(ns, link.Index, host(), fmt.Sprintf("weft%d", link.Index))
	}
	if err != nil {
		return moved, errors.Join(err, strip)
	}
	return moved, nil
}

// strip removes all alternative names except the given ones.
func (h *Handover) strip(ns kernel.Namespace, link kernel.Link, names []string) error {
	_, err := h.cfg.Kernel.Restore(ns, link.Index, kernel.LinkState{AltNames: names, Up: link.Up})
	if err != nil {
		return fmt.Errorf("remove alternative names from %s: %w", link.Name, err)
	}
	return nil
}

// The kernel returns physical links asynchronously when their namespace is destroyed.
const (
	returnTimeout = time.Second
	returnPoll    = 10 * time.Millisecond
)

// await waits for a link to appear on the host. It returns kernel.ErrNoLink if the device is gone or
// its driver creates no link.
func (h *Handover) await(ctx context.Context, m device.Manager, dev device.Device, l record.Link) (kernel.Link, error) {
	for deadline := time.Now().Add(returnTimeout); ; {
		link, err := m.Link(host(), dev, l.Saved)
		if !errors.Is(err, kernel.ErrNoLink) || l.PCI == "" {
			return link, err
		}
		f, err := h.cfg.Kernel.Function(l.PCI)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && device.Linkless(f.Driver):
			return link, kernel.ErrNoLink
		case time.Now().After(deadline):
			return link, fmt.Errorf("link of %s is neither in its pod nor on the host; "+
				"stop any process that holds the pod's network namespace, or rebind the device's driver", l.PCI)
		}
		if !wake.Pause(ctx, returnPoll) {
			return link, context.Cause(ctx)
		}
	}
}

// Recover rolls back unfinished hand-overs and returns the links of sandboxes that are gone. Call it
// at startup.
func (h *Handover) Recover(ctx context.Context) error {
	return h.each(func(key journal.Key, s journal.State, body record.Handover) error {
		_, finished := outstanding(s, &body)
		// A corrupt record has no phases. Leave its sandbox alone if it still exists.
		if (finished || s.Phases == nil) && h.namespaceExists(body.Namespace) {
			for _, l := range body.Links { // the previous agent may have been waiting for carrier
				if body.Silent {
					h.resumeSilence(body.Namespace, l.PodName, body.PodUID)
				} else if slices.ContainsFunc(s.Phases, func(p journal.Phase) bool { return time.Since(p.Time) < kernel.MaxForwardDelay }) {
					h.announce(body.Namespace, l.PodName)
				}
			}
			return nil
		}
		unlock, err := h.pods.lock(ctx, body.PodUID)
		if err != nil {
			return err
		}
		defer unlock()
		return h.returnLinks(ctx, key, nil)
	})
}

// namespaceExists errs on the side of true, because the namespace may belong to a running pod.
func (h *Handover) namespaceExists(ns kernel.Namespace) bool {
	id, err := h.cfg.Kernel.NamespaceID(ns.Path)
	return (err == nil && id == ns.ID) || (err != nil && !errors.Is(err, fs.ErrNotExist))
}

// sweepEvery is the interval for finding sandboxes that ended without a notification.
const sweepEvery = 30 * time.Second

// Run periodically returns the links of sandboxes that are gone, until ctx is done.
func (h *Handover) Run(ctx context.Context) error {
	ticker := time.NewTicker(sweepEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
		err := h.each(func(key journal.Key, _ journal.State, body record.Handover) error {
			if h.namespaceExists(body.Namespace) {
				return nil
			}
			return h.Detach(ctx, string(key))
		})
		if err != nil {
			h.cfg.Log.WarnContext(ctx, "cannot return the devices of deleted sandboxes to the host; retrying", "error", err)
		}
	}
}
