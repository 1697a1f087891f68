// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/slots"
)

// holdSlot acquires a slot, unless the transaction has one.
func (t *transaction) holdSlot(ctx context.Context, urgent bool) (err error) {
	if t.slot == nil {
		t.slot, err = t.acquireSlot(ctx, urgent)
	}
	return err
}

// releaseSlot frees the transaction's slot, if it has one. An ADD does that before it waits for the API server, or
// pods that need no API server would wait for its slot.
func (t *transaction) releaseSlot() {
	if t.slot != nil {
		slots.Release(t.slot)
		t.slot = nil
	}
}

// acquireSlot waits until delegateLimit allows this call to run delegates. The default limit
// only smooths bursts: a call soon proceeds without a slot, so slow plugins cannot block other pods.
func (h *handler) acquireSlot(ctx context.Context, urgent bool) (*os.File, error) {
	if h.finishing() { // it would hold a slot for minutes; see finishDel
		return os.Open(os.DevNull)
	}
	start := time.Now()
	file, err := h.takeSlot(ctx, urgent)
	h.waited += time.Since(start)
	switch {
	case err == nil:
		return file, nil
	case errors.Is(err, slots.ErrBusy) && h.conf.DelegateLimit == 0:
		// No limit is configured, so go on without a slot. Callers expect an open file, and /dev/null serves as one.
		return os.Open(os.DevNull)
	case errors.Is(err, slots.ErrBusy):
		return nil, cnierr.New(cnierr.TryLater, "delegateLimit", "",
			"timed out waiting for other CNI plugin calls to finish; look for slow plugins, or raise or unset the limit")
	case urgent:
		// A full disk must not prevent pod deletion, so proceed without a slot.
		h.log.warn("delegateLimit: " + err.Error())
		return os.Open(os.DevNull)
	}
	return nil, &cnierr.Error{Code: cnierr.State, Object: "stateDir " + h.conf.StateDir, Text: err.Error(), Err: err}
}

func (h *handler) takeSlot(ctx context.Context, urgent bool) (*os.File, error) {
	l, err := slots.Open(h.conf.StateDir, h.conf.DelegateLimit)
	if err != nil {
		return nil, err
	}
	if h.conf.DelegateLimit == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, softLimitWait)
		defer cancel()
	}
	return l.Take(ctx, urgent)
}

// spareWait limits the wait for a spare slot. While plugins hang, each attempt to start a pod leaves a cleanup, and
// their processes must not fill the node's memory. The sweep starts them again.
const spareWait = 10 * time.Minute

func (h *handler) takeSpareSlot(ctx context.Context) (*os.File, error) {
	pool, err := slots.Open(h.conf.StateDir, h.conf.DelegateLimit)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, spareWait)
	defer cancel()
	return pool.TakeSpare(ctx)
}
