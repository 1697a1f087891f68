// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/alias"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/ipam"
)

// step gives the whole timeout to one network or one request to the planner, whatever the earlier steps took.
// Only the runtime limits their sum, because after a rollback the next ADD would be just as slow.
func (h *handler) step(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), h.conf.Timeout)
}

// timeoutError maps a timeout to CNI error 11 (try again later).
func timeoutError(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	if cniErr, ok := errors.AsType[*cnierr.Error](err); ok && cniErr.Code != cnierr.Internal {
		return err
	}
	// Keep a delegate's own code. A delegate killed at the deadline has none.
	if d, ok := errors.AsType[*delegate.Error](err); ok && d.Code != uint(cnierr.Delegate) {
		return err
	}
	return cause.Of(err).Mark(&cnierr.Error{Code: cnierr.TryLater, Object: "timeout", Text: "ADD timed out: " + err.Error()})
}

// nameIPAM adds the IPAM plugin to a delegate's error. The delegate passes on that plugin's message, or waits for it,
// without naming it.
func nameIPAM(a *plan.Attachment, err error) error {
	failed, ok := errors.AsType[*delegate.Error](err)
	if !ok || failed.Index >= len(a.Conf.Plugins) {
		return err
	}
	name := a.Conf.Plugins[failed.Index].IPAM
	// The dhcp daemon retries for longer than the default timeout, so its own error never arrives. See
	// defaultResendTimeout in https://github.com/containernetworking/plugins/blob/v1.9.1/plugins/ipam/dhcp/lease.go
	if name == "dhcp" && errors.Is(err, context.DeadlineExceeded) {
		return cause.DHCPFailed.Mark(fmt.Errorf("no DHCP server offered an address in time: %w", err))
	}
	hasClearErrors := slices.Contains([]string{"static", "host-local", "dhcp", ipam.Type, alias.StandInType}, name)
	if name == "" || hasClearErrors {
		return err
	}
	return fmt.Errorf("%w; its IPAM plugin is %s", err, cnierr.Quote(name))
}
