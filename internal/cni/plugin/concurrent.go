// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/weftnet/weft/internal/cni/plugin/delegate"
)

// runBatch calls step for all attachments of a batch at once, and returns their errors in the batch's
// order. A failure does not interrupt the others, because a killed plugin can leave more behind than
// its DEL removes.
func (t *transaction) runBatch(ctx context.Context, batch []int, step func(i int) error) []error {
	if len(batch) == 1 {
		return []error{step(batch[0])}
	}
	// The children of a killed plugin are found by the record's lock, which the batch's other plugins hold too.
	// So they are killed only after the whole batch has ended.
	var killed atomic.Bool
	t.killed = func() { killed.Store(true) }
	errs := make([]error, len(batch))
	var wg sync.WaitGroup
	for n, i := range batch {
		wg.Go(func() {
			defer recoverAsError(t.proc, t.command, &errs[n])
			errs[n] = step(i)
		})
	}
	wg.Wait()
	t.killed = nil
	if killed.Load() {
		if err := delegate.KillDetached(ctx, t.rec.LockFile()); err != nil {
			t.log.warn(err.Error())
		}
	}
	return errs
}
