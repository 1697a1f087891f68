// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/slots"
)

// cmdCheck verifies a sandbox's attachments. CRI-O sends CHECK for every pod when it restarts, and the
// kubelet replaces a pod that fails it. Healthy pods do: VPN clients and sbr move routes, and KubeVirt
// renames links. So unless strict is set, CHECK does what it does with Multus, whose generated
// configuration gets none, and which otherwise checks only the primary network.
//
// CRI-O's CHECK comes from the call of getSandboxIPs in
// https://github.com/cri-o/cri-o/blob/f954a17e505f/server/server.go
func (h *handler) cmdCheck(ctx context.Context) ([]byte, error) {
	if err := h.configure(); err != nil {
		return nil, err
	}
	// CRI-O uses the conflist of the pod's ADD. The agents of all versions have set primaryConf in it.
	if h.conf.PrimaryConf != "" && !h.conf.Strict {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	failed, unchecked := h.checkSandbox(ctx)
	if unchecked == nil {
		return nil, failed
	}
	if h.conf.Strict {
		return nil, unchecked
	}
	h.log.warn("skipping CHECK because strict is not set: " + unchecked.Error())
	return nil, nil
}

// checkSandbox returns the failures of the attachments, or else why it could not check them.
func (h *handler) checkSandbox(ctx context.Context) (failed, unchecked error) {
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
		if a.Default || h.conf.Strict {
			failed = errors.Join(failed, t.checkAttachment(ctx, s, i))
		}
	}
	return failed, nil
}

func (h *handler) unknownContainer() error {
	return cnierr.New(cnierr.UnknownContainer, "sandbox "+string(h.key()), "",
		"no completed ADD is recorded; the pod may have started before Weft was installed")
}

// checkAttachment runs CHECK for attachment i and verifies the default routes that it requested.
func (t *transaction) checkAttachment(ctx context.Context, s *record.Sandbox, i int) error {
	a := &s.Attachments[i]
	if !a.Present(s.Body.Plugged) {
		return nil
	}
	var errs []error
	call := t.call(i, a.Attachment, a.Result)
	call.Path = searchPath(s.Body.Sandbox.Path, t.path())
	call.Started = nil
	if err := t.runner.Check(ctx, call); err != nil {
		errs = append(errs, fmt.Errorf("network %s, interface %s: %w", a.Network, a.IfName, err))
	}
	for _, gw := range a.Gateways {
		if superseded(s, i, kernel.FamilyOf(gw)) {
			continue
		}
		if err := t.inPod(func(ns *kernel.Netns) error { return ns.VerifyDefaultRoute(a.IfName, gw) }); err != nil {
			errs = append(errs, routeError(&a.Attachment, "default-route "+gw.String(), err))
		}
	}
	return errors.Join(errs...)
}
