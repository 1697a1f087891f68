// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weftnet/weft/internal/cni/devices"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/slots"
)

// rollback undoes a failed ADD, with its own timeout. Attachments whose DEL fails stay recorded for
// the runtime's DEL and the sweep.
func (t *transaction) rollback(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.cleanupTime())
	defer cancel()
	if _, err := t.cleanUp(ctx); err != nil {
		t.log.warn("rollback failed and will be retried: " + err.Error())
		t.markForSweep(t.rec.Key())
	}
}

// cleanUp undoes the record and removes it. It returns the number of DEL calls the runtime has made for the
// record, counting this call as one, or 0 if it could not start.
func (t *transaction) cleanUp(ctx context.Context) (deletes int, err error) {
	s, err := decode(t.rec, t.boot)
	if err != nil {
		return 0, err
	}
	if err := t.holdSlot(ctx, true); err != nil {
		t.tryAppend(record.UndoPhase(false)) // or the record would count as that of a running pod
		t.finishLater(unfinished{Key: t.rec.Key(), AfterRemoval: true})
		return 0, err
	}
	defer t.releaseSlot()
	err = t.undoAll(ctx, s)
	if errors.Is(err, context.DeadlineExceeded) {
		t.finishLater(unfinished{Key: t.rec.Key()})
	}
	return s.Deletes + 1, err
}

// undoAll undoes a record and, on success, removes it.
func (t *transaction) undoAll(ctx context.Context, s *record.Sandbox) error {
	if err := t.undoEach(ctx, s); err != nil {
		return err
	}
	if err := t.rec.Forget(); err != nil {
		return stateError(t.rec.Key(), err)
	}
	t.removeMultusCache(s)
	return nil
}

// undoEach runs DEL for every attachment that may exist, in reverse order, even if some fail or hang.
// Journal errors are only logged, so that a full disk cannot prevent pod deletion.
func (t *transaction) undoEach(ctx context.Context, s *record.Sandbox) error {
	phase := record.UndoPhase(t.isDelete)
	if !t.isDelete && s.Deletes > 0 && recordedNetns(s) == "" {
		// The agent need not wait for a failing plugin, or each retry of a pod would keep more addresses.
		phase = record.NetnsGonePhase()
	}
	t.tryAppend(phase)
	if t.isDelete {
		t.removeLinks(s)
	}
	steps := t.undoOrder(s)
	var failed []error
	for n, batch := range steps {
		err := t.undoBatch(ctx, len(steps)-n, batch, s)
		failed = append(failed, err)
		if errors.Is(err, slots.ErrBusy) { // see spareWait
			break
		}
	}
	return errors.Join(failed...)
}

// undoOrder returns the batches of the attachments that need a DEL.
func (t *transaction) undoOrder(s *record.Sandbox) (steps [][]int) {
	var concurrent []string
	if t.isDelete { // rollback and background cleanup stay sequential
		concurrent = t.conf.ConcurrentPlugins
	}
	for n, batch := range slices.Backward(batches(s.Body.Plan.Attachments, concurrent)) {
		batch = slices.DeleteFunc(batch, func(i int) bool { return !s.Attachments[i].Pending() })
		if len(batch) == 0 {
			continue
		}
		slices.Reverse(batch)
		if n == 0 && t.finishing() {
			// The primary network has had the least time, and must not wait minutes for each network that hangs.
			return slices.Insert(steps, 0, batch)
		}
		steps = append(steps, batch)
	}
	return steps
}

// undoBatch undoes attachments at the same time. left counts the steps that share the remaining time.
func (t *transaction) undoBatch(ctx context.Context, left int, batch []int, s *record.Sandbox) error {
	// These phases come first, because one that follows a started plugin implies that plugin's failure.
	for _, i := range batch {
		t.tryAppend(journal.Phase{Phase: journal.Undoing, Item: i})
	}
	return errors.Join(t.runBatch(ctx, batch, func(i int) error { return t.undoAttachment(ctx, left, i, s) })...)
}

// undoAttachment runs DEL for attachment i and records the outcome.
func (t *transaction) undoAttachment(ctx context.Context, left, i int, s *record.Sandbox) error {
	a := &s.Attachments[i]
	var err error
	if call := t.undoCall(i, s, a); t.finishing() {
		err = t.finishDel(ctx, s, call)
	} else {
		err = t.runDel(ctx, left, call)
	}
	if err != nil {
		if !t.shouldAbandon(s, a, err) {
			return fmt.Errorf("network %s, interface %s: %w", a.Network, a.IfName, err)
		}
		t.reportAbandoned(s, a, err)
	}
	if netns := recordedNetns(s); a.Silent() && netns != "" {
		// For the next link with this name. If nftables fails, there is no silence.
		_ = inNetns(netns, func(ns *kernel.Netns) error { return ns.SetSilent(a.IfName, false) })
	}
	// A leftover file is harmless, and the next ADD replaces it.
	if err := devices.RemoveInfo(t.conf, a.Attachment); err != nil {
		t.log.warn(err.Error())
	}
	a.Undone = true
	t.tryAppend(journal.Phase{Phase: journal.Undone, Item: i})
	return nil
}

// runDel runs DEL for one attachment with its share of the remaining time.
func (h *handler) runDel(ctx context.Context, left int, call delegate.Call) error {
	ctx, cancel := delegate.Share(ctx, left)
	defer cancel()
	return h.runner.Del(ctx, call)
}

// undoCall builds a DEL from the record, since the runtime may pass another CNI_PATH or no namespace.
func (t *transaction) undoCall(i int, s *record.Sandbox, a *record.Attachment) delegate.Call {
	call := t.call(i, a.Attachment, a.Result)
	if a.Result == nil {
		call.PrevResult = t.initialResult(a.Attachment)
	}
	call.ContainerID = s.Body.Sandbox.ContainerID
	// If the path now leads to another pod's namespace, a plugin would delete that pod's link of the same name.
	call.Netns = recordedNetns(s)
	call.Path = searchPath(s.Body.Sandbox.Path, t.path())
	return call
}

// recordedNetns returns the path of the sandbox's namespace, or "" if it is gone or the path was reused.
func recordedNetns(s *record.Sandbox) string {
	path := s.Body.Sandbox.Netns
	ns := netnsAt(path)
	reused := s.Body.NetnsID != "" && !ns.matches(&s.Body)
	if ns.id == "" || reused {
		return ""
	}
	return path
}
