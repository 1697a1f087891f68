// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package alias

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/ipam"
)

const contestedRounds = 3

// probe fails if another host uses one of the addresses. Being unable to probe does not stop the pod.
func (l *link) probe(ctx context.Context, ips []ipam.Address) error {
	var addrs []netip.Addr
	for _, ip := range ips {
		addrs = append(addrs, ip.Address.Addr())
	}

	var found []kernel.Conflict
	err := l.do(func(ns *kernel.Netns) (err error) {
		found, err = ns.Probe(ctx, l.name, addrs)
		return err
	})
	if err != nil {
		l.warn("the addresses of "+l.name+" were not checked for conflicts", err)
	}
	return conflictErrors(found)
}

// probePicked is probe for the default check. Nobody has asked for it, so it says nothing if the link cannot probe.
func (l *link) probePicked(ctx context.Context, picked ipam.Picks, stayUp bool) error {
	var found []kernel.Conflict
	_ = l.do(func(ns *kernel.Netns) (err error) {
		if stayUp {
			_ = ns.SetUp(l.name, true) // the probe tries again, and leaves a link that was up as it is
		}
		found, err = ns.QuickProbe(ctx, l.name, picked)
		return err
	})
	return conflictErrors(found)
}

func conflictErrors(found []kernel.Conflict) error {
	var errs []error
	for _, c := range found {
		errs = append(errs, cnierr.New(cnierr.TryLater, "", "", "%w", ipam.Conflict{Address: c.Addr, MAC: c.MAC.String()}))
	}
	return errors.Join(errs...)
}

// probeContested fails unless the pod that may still have the addresses is silent. Unlike the other probes, it
// fails in doubt. Silence counts only while a gateway answers, since the link may not reach the segment at all.
func (l *link) probeContested(ctx context.Context, contested []netip.Addr, ips []ipam.Address) error {
	var gateways []netip.Addr
	for _, ip := range ips {
		if gw := ip.Gateway; gw.IsValid() && !slices.Contains(contested, gw) {
			gateways = append(gateways, gw)
		}
	}

	round := func(ns *kernel.Netns) error {
		found, reached, err := ns.ProbeWithGateways(ctx, l.name, contested, gateways)
		if len(found) > 0 {
			return fmt.Errorf("the host with MAC %s still answers for it", found[0].MAC)
		}
		if err == nil && !reached {
			return fmt.Errorf("no gateway answers on %s, so that pod's silence proves nothing", l.name)
		}
		return err
	}
	err := l.do(func(ns *kernel.Netns) error {
		// With the other pod's fixed MAC, the probes would not reach that pod, and would take its traffic.
		return ns.WithRandomMAC(l.name, func() (err error) {
			for i := 0; i < contestedRounds && err == nil; i++ {
				err = round(ns)
			}
			return err
		})
	})
	if err != nil {
		return cause.AddressInUse.Mark(cnierr.New(cnierr.TryLater, "", "", "address %s stays with a pod on a node that is not ready, because %w", contested[0], err))
	}
	return nil
}
