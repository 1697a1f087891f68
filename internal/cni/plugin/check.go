// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/slots"
)

// check runs the CHECK of every attachment of the sandbox and reads the default
// routes back. All that is wrong is told, not the first.
func (h *handler) cmdCheck(ctx context.Context) ([]byte, error) {
	if err := h.configure(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if err := h.open(); err != nil {
		return nil, err
	}
	rec, _, err := h.find(ctx, h.key())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, h.unknownContainer()
	}
	if err != nil {
		return nil, err
	}
	defer rec.Close()
	if len(rec.State().Intents) == 0 {
		return nil, h.unknownContainer()
	}
	s, err := decode(rec, h.boot)
	if err != nil {
		return nil, err
	}
	if !s.Finished {
		return nil, h.unknownContainer()
	}
	slot, err := h.acquireSlot(ctx, false)
	if err != nil {
		return nil, err
	}
	defer slots.Release(slot)
	t := &transaction{handler: h, rec: rec, slot: slot}
	return nil, errors.Join(t.checkDelegates(ctx, s), h.checkRoutes(s))
}

func (h *handler) unknownContainer() error {
	return cnierr.New(cnierr.UnknownContainer, "sandbox "+string(h.key()), "", "no finished ADD of it is recorded")
}

func (t *transaction) checkDelegates(ctx context.Context, s *record.Sandbox) error {
	var errs []error
	for i, a := range s.Attachments {
		if !a.Present(s.Body.Plugged) {
			continue
		}
		call := t.call(i, a.Attachment, a.Result)
		call.Path, call.Started = searchPath(s.Body.Sandbox.Path, t.path()), nil
		if err := t.runner.Check(ctx, call); err != nil {
			errs = append(errs, fmt.Errorf("network %s, interface %s: %w", a.Network, a.IfName, err))
		}
	}
	return errors.Join(errs...)
}

// checkRoutes verifies that the requested default routes are still in place.
func (h *handler) checkRoutes(s *record.Sandbox) error {
	var errs []error
	for i, a := range s.Attachments {
		if !a.Present(s.Body.Plugged) {
			continue
		}
		for _, gw := range a.Gateways {
			if superseded(s, i, kernel.FamilyOf(gw)) {
				continue
			}
			if err := h.checkRoute(a.Attachment, gw); err != nil {
				errs = append(errs, &cnierr.Fault{
					Code: cnierr.Routes, Object: "network " + a.Network,
					Field: "default-route " + gw.String(), Text: err.Error(), Err: err,
				})
			}
		}
	}
	return errors.Join(errs...)
}

func (h *handler) checkRoute(a plan.Attachment, gw netip.Addr) error {
	ns, err := kernel.OpenNetns(h.req.sandbox.Netns)
	if err != nil {
		return err
	}
	defer ns.Close()
	return ns.VerifyDefaultRoute(a.IfName, gw)
}

// status tells whether the node can attach pods. The runtime turns the whole node
// NotReady on an error, so only what stops every pod is one: the readiness file, the
// primary conf's file, and the cluster network itself. The agent being away is none.
func (h *handler) cmdStatus(ctx context.Context) ([]byte, error) {
	if err := h.configure(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if file := h.conf.ReadinessIndicatorFile; file != "" {
		if _, err := os.Stat(file); err != nil {
			return nil, cnierr.New(cnierr.Unavailable, "readinessindicatorfile", "", "%s: the default network is not ready", cnierr.Quote(file))
		}
	}
	if err := h.checkPrimary(); err != nil {
		return nil, err
	}
	p, err := h.nodeNetworks(ctx)
	if err != nil {
		return nil, &cnierr.Fault{Code: cnierr.Unavailable, Object: "cluster network", Text: err.Error(), Err: err}
	}
	if p == nil || len(p.Attachments) == 0 {
		return nil, nil
	}
	primary := p.Attachments[0]
	err = h.runner.Status(ctx, delegate.Call{
		Network: primary.Conf, RuntimeConfig: primary.RuntimeConfig, Path: h.path(),
	})
	if err != nil && ctx.Err() != nil {
		return nil, cnierr.New(cnierr.Unavailable, "network "+primary.Network, "", "its STATUS did not answer within %s", statusTimeout)
	}
	if bad, ok := errors.AsType[*delegate.Error](err); ok && bad.Code >= uint(cnierr.Internal) {
		return nil, &cnierr.Fault{Code: cnierr.Unavailable, Object: "network " + primary.Network, Text: bad.Error()}
	}
	return nil, err
}
