// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"strings"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/slots"
)

// cmdCheck verifies a sandbox's attachments. CRI-O replaces a sandbox whose CHECK fails, and healthy
// pods do fail it: sbr moves routes, KubeVirt renames links, and pods older than Weft have no
// record. So unless strict is set, only the primary network's failure is an error.
func (h *handler) cmdCheck(ctx context.Context) ([]byte, error) {
	if err := h.configure(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	primary, other := h.checkSandbox(ctx)
	if h.conf.Strict {
		return nil, errors.Join(primary, other)
	}
	if other != nil {
		h.log.warn("ignoring a CHECK failure because strict is not set: " + strings.ReplaceAll(other.Error(), "\n", "; "))
	}
	return nil, primary
}

// checkSandbox returns the primary network's failure separately from all other problems.
func (h *handler) checkSandbox(ctx context.Context) (primary, other error) {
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
	for i, a := range s.Attachments {
		if err := t.checkAttachment(ctx, s, i); a.Default {
			primary = err
		} else {
			other = errors.Join(other, err)
		}
	}
	return primary, other
}

func (h *handler) unknownContainer() error {
	return cnierr.New(cnierr.UnknownContainer, "sandbox "+string(h.key()), "", "no completed ADD is recorded; the pod may have started before Weft was installed")
}

// checkAttachment runs CHECK for attachment i and verifies the default routes that it requested.
func (t *transaction) checkAttachment(ctx context.Context, s *record.Sandbox, i int) error {
	a := &s.Attachments[i]
	if !a.Present(s.Body.Plugged) {
		return nil
	}
	var errs []error
	call := t.call(i, a.Attachment, a.Result)
	call.Path, call.Started = searchPath(s.Body.Sandbox.Path, t.path()), nil
	if err := t.runner.Check(ctx, call); err != nil {
		errs = append(errs, fmt.Errorf("network %s, interface %s: %w", a.Network, a.IfName, err))
	}
	for _, gw := range a.Gateways {
		if superseded(s, i, kernel.FamilyOf(gw)) {
			continue
		}
		if err := t.checkRoute(a.Attachment, gw); err != nil {
			errs = append(errs, routeError(&a.Attachment, "default-route "+gw.String(), err))
		}
	}
	return errors.Join(errs...)
}

func (h *handler) checkRoute(a plan.Attachment, gw netip.Addr) error {
	ns, err := h.podNetns()
	if err != nil {
		return err
	}
	return ns.VerifyDefaultRoute(a.IfName, gw)
}
