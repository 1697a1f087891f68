// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"cmp"
	"context"
	"slices"

	"github.com/weftnet/weft/internal/cni/plugin/multuscache"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/host/journal"
)

// importOrDelete reports whether rec has an intent, which the caller must then undo. If rec is only a placeholder, it
// writes that intent from Multus' cache files. If there are none, or the disk is full, it detaches the sandbox itself.
func (h *handler) importOrDelete(ctx context.Context, rec *journal.Record) (recorded bool, err error) {
	if len(rec.State().Intents) > 0 {
		return true, nil
	}
	body := h.delUnlessCached(ctx, rec)
	if body == nil {
		return false, nil
	}

	err = h.begin(rec.Begin, h.sandbox.Pod().UID, *body)
	if journal.DiskFull(err) {
		return false, h.undoInMemory(ctx, *body)
	}
	return err == nil, err
}

// delOnFullDisk detaches a sandbox that has no record, when the disk has no room even for a placeholder. Without
// that lock, a concurrent call may repeat a plugin's DEL, which CNI allows.
func (h *handler) delOnFullDisk(ctx context.Context) error {
	body := h.delUnlessCached(ctx, nil)
	if body == nil {
		return nil
	}
	return h.undoInMemory(ctx, *body)
}

// delUnlessCached returns the attachments in Multus' cache files as the body of a record, or nil if there are none.
// A truncated or missing file may omit the primary network, so in that case it first runs DEL for the configured
// delegates. rec may be nil.
func (h *handler) delUnlessCached(ctx context.Context, rec *journal.Record) *record.Body {
	sb := h.sandbox
	found, err := multuscache.Load(h.conf.CNIDir, sb.ContainerID, sb.IfName)
	h.logCacheError(err) // still undo the readable part

	hasPrimary := slices.ContainsFunc(found, func(a multuscache.Attachment) bool { return a.Default })
	if !hasPrimary {
		h.delConfigured(ctx, rec)
	}
	if len(found) == 0 {
		h.logCacheError(multuscache.Forget(h.conf.CNIDir, sb.ContainerID)) // there may be an empty file
		return nil
	}

	body := &record.Body{ConfName: h.conf.Name, Scratch: h.conf.CNIDir}
	for _, a := range found {
		a.Args = cmp.Or(a.Args, sb.Args)
		if _, err := results.Parse(a.Result, a.Conf.CNIVersion); err != nil {
			a.Result = nil // a plugin would reject the DEL with an invalid prevResult
		}
		body.Plan.Attachments = append(body.Plan.Attachments, a.Attachment)
		body.Taken = append(body.Taken, a.Result)
	}
	return body
}

// undoInMemory undoes Multus' attachments without writing a record. The cache files stay until every plugin has
// succeeded, so that a later DEL or GC can finish.
func (h *handler) undoInMemory(ctx context.Context, body record.Body) error {
	var st journal.State
	keep := func(in journal.Intent) error {
		st.Intents = append(st.Intents, in)
		return nil
	}
	if err := h.begin(keep, h.sandbox.Pod().UID, body); err != nil {
		return err
	}
	s, err := record.Decode(st, h.boot)
	if err != nil {
		return stateError(h.key(), err)
	}

	t := &transaction{handler: h}
	if err := t.holdSlot(ctx, true); err != nil {
		return err
	}
	defer t.releaseSlot()
	if err := t.undoEach(ctx, s); err != nil {
		return err
	}

	h.removeMultusCache(s)
	return nil
}

// removeMultusCache removes the Multus files that a record was imported from.
func (h *handler) removeMultusCache(s *record.Sandbox) {
	if s.Body.Scratch != "" {
		h.logCacheError(multuscache.Remove(s.Body.Scratch, s.Body.Sandbox.ContainerID))
	}
}

// logCacheError logs an error from Multus' cache files, which never fails a call.
func (h *handler) logCacheError(err error) {
	if err != nil {
		h.log.warn("Multus cache file: " + err.Error())
	}
}
