// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/cni/results"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

// displaced holds the default routes of one IP family that an attachment replaced. It is recorded
// before the routes change, so they can be restored after a crash.
type displaced struct {
	V6     bool                `json:"v6,omitempty"`
	Routes []kernel.SavedRoute `json:"routes"`
	// Reported holds the same routes as listed in the other attachments' results.
	Reported []reportedRoutes `json:"told,omitempty"`
	// guessed is set for older records, which did not save the routes.
	guessed bool
}

// reportedRoutes holds the default routes in one attachment's result.
type reportedRoutes struct {
	Network string         `json:"network"`
	IfName  string         `json:"ifName"`
	Routes  []*types.Route `json:"routes"`
}

func (d *displaced) family() kernel.Family {
	if d.V6 {
		return kernel.IPv6
	}
	return kernel.IPv4
}

// through reports whether a replaced route used the interface.
func (d *displaced) through(ifName string) bool {
	return slices.ContainsFunc(d.Routes, func(route kernel.SavedRoute) bool { return route.Through(ifName) })
}

// result is the parsed result of the attachment at index item.
type result struct {
	item int
	a    *plan.Attachment
	r    *results.Result
}

// setDefaults sets and verifies the default routes that attachment i requests. It first records the
// routes they replace, and own, the attachment's result if that is not recorded yet.
func (t *transaction) setDefaults(ns *kernel.Netns, i int, a *plan.Attachment, own []byte, present []result) (*record.Displaced, error) {
	all := make([]displaced, 0, len(a.Gateways))
	for _, gw := range a.Gateways {
		d := displaced{V6: kernel.FamilyOf(gw) == kernel.IPv6}
		var err error
		if d.Routes, err = ns.SaveDefaultRoutes(d.family()); err != nil {
			return nil, routeError(a, "default-route "+gw.String(), err)
		}
		for _, other := range present {
			if routes := other.r.Defaults(!d.V6); len(routes) > 0 && other.item != i {
				d.Reported = append(d.Reported, reportedRoutes{Network: other.a.Network, IfName: other.a.IfName, Routes: routes})
			}
		}
		all = append(all, d)
	}
	was, err := t.recordDisplaced(i, own, all)
	if err != nil {
		return nil, err
	}
	for _, gw := range a.Gateways {
		if err := ns.SetDefaultRoute(a.IfName, gw); err != nil {
			return was, routeError(a, "default-route "+gw.String(), err)
		}
	}
	return was, nil
}

func (t *transaction) recordDisplaced(i int, own []byte, all []displaced) (*record.Displaced, error) {
	saved := &record.Displaced{Result: own}
	if len(all) > 0 {
		defaults, err := json.Marshal(all)
		if err != nil {
			return nil, stateError(t.rec.Key(), err)
		}
		saved.Defaults = defaults
	}
	raw, err := json.Marshal(saved)
	if err != nil {
		return nil, stateError(t.rec.Key(), err)
	}
	saved.Result = nil // stored in the attachment
	return saved, t.append(journal.Phase{Phase: journal.Displacing, Item: i, Result: raw})
}

func routeError(a *plan.Attachment, field string, err error) error {
	if errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EHOSTUNREACH) {
		err = cause.Detail{Cause: cause.GatewayUnreachable, Network: a.Network, Interface: a.IfName}.Mark(err)
	}
	return &cnierr.Error{Code: cnierr.Routes, Object: "network " + a.Network, Field: field, Text: err.Error(), Err: err}
}

// displacedBy returns the routes that an attachment replaced.
func displacedBy(a *record.Attachment) ([]displaced, error) {
	var all []displaced
	switch {
	case a.Displaced == nil && a.Result != nil:
		for _, gw := range a.Gateways {
			all = append(all, displaced{V6: kernel.FamilyOf(gw) == kernel.IPv6, guessed: true})
		}
	case a.Displaced != nil && len(a.Displaced.Defaults) > 0:
		if err := json.Unmarshal(a.Displaced.Defaults, &all); err != nil {
			return nil, fmt.Errorf("decode the saved default routes: %w", err)
		}
	}
	return all, nil
}

// superseded reports whether a later attachment replaced the default route of attachment i.
func superseded(s *record.Sandbox, i int, family kernel.Family) bool {
	for j := range s.Attachments {
		b := &s.Attachments[j]
		if j == i || b.Displaced == nil || !b.Present(s.Body.Plugged) {
			continue
		}
		all, _ := displacedBy(b) // CHECK verifies routes, not the record
		if slices.ContainsFunc(all, func(d displaced) bool {
			return d.family() == family && d.through(s.Attachments[i].IfName)
		}) {
			return true
		}
	}
	return false
}

// restoreRoutes restores the default routes that attachment i replaced, before it is detached. It
// updates the kernel, the results and the other attachments' saved routes. It is idempotent.
func (c *change) restoreRoutes(i int) error {
	a := &c.s.Attachments[i]
	all, err := displacedBy(a)
	if err != nil || len(all) == 0 {
		return err
	}
	ns, err := c.podNetns()
	if err != nil {
		return routeError(&a.Attachment, "default-route", err)
	}
	for _, d := range all {
		if err := c.restoreFamily(ns, i, d); err != nil {
			return err
		}
	}
	a.Displaced, err = c.recordDisplaced(i, nil, nil)
	return err
}

// restoreFamily is restoreRoutes for one IP family.
func (c *change) restoreFamily(ns *kernel.Netns, i int, d displaced) error {
	a := &c.s.Attachments[i]
	taken, err := c.transferSaved(i, d)
	if err != nil {
		return err
	}
	taken = taken || c.otherHasDefault(ns, i, d.family())
	if taken {
		d.Routes = nil
	}
	if d.guessed && !taken && !c.hasDefault(ns, i, d.family()) {
		return nil
	}
	if err := ns.RestoreDefaultRoutes(d.family(), d.Routes, a.IfName); err != nil {
		return routeError(&a.Attachment, "default-route", err)
	}
	if err := c.restorePreference(ns, i, d.family()); err != nil {
		return err
	}
	if taken {
		return nil
	}
	if len(d.Routes) > 0 || d.guessed {
		if err := c.fallBack(ns, &d); err != nil {
			return err
		}
	}
	return c.restoreResults(i, d)
}

// restorePreference sets the IPv6 default route again if it is the request of an attachment other than i. A saved
// route lacks the preference by which a requested one wins over router advertisements.
func (c *change) restorePreference(ns *kernel.Netns, i int, family kernel.Family) error {
	if family != kernel.IPv6 {
		return nil
	}
	for j := range c.s.Attachments {
		if b := &c.s.Attachments[j]; j != i && b.Present(true) && c.hasDefault(ns, j, family) {
			gw := b.Gateways[slices.IndexFunc(b.Gateways, func(gw netip.Addr) bool { return kernel.FamilyOf(gw) == family })]
			if err := ns.SetDefaultRoute(b.IfName, gw); err != nil {
				return routeError(&b.Attachment, "default-route "+gw.String(), err)
			}
		}
	}
	return nil
}

// transferSaved passes the routes that i saved to any attachment that has since replaced i's default
// route, and reports whether there is one.
func (c *change) transferSaved(i int, d displaced) (taken bool, err error) {
	a := &c.s.Attachments[i]
	for j := range c.s.Attachments {
		b := &c.s.Attachments[j]
		if j == i || !b.Pending() || b.Displaced == nil {
			continue
		}
		all, err := displacedBy(b)
		if err != nil {
			return false, err
		}
		n := slices.IndexFunc(all, func(other displaced) bool { return other.V6 == d.V6 && other.through(a.IfName) })
		if n < 0 {
			continue
		}
		other := &all[n]
		other.Routes = slices.DeleteFunc(other.Routes, func(route kernel.SavedRoute) bool { return route.Through(a.IfName) })
		other.Routes = append(other.Routes, d.Routes...)
		other.Reported = slices.DeleteFunc(other.Reported, func(rep reportedRoutes) bool { return rep.IfName == a.IfName })
		other.Reported = append(other.Reported, d.Reported...)
		if b.Displaced, err = c.recordDisplaced(j, nil, all); err != nil {
			return false, err
		}
		taken = true
	}
	return taken, nil
}

// otherHasDefault reports whether hasDefault is true for an attachment other than i.
func (c *change) otherHasDefault(ns *kernel.Netns, i int, family kernel.Family) bool {
	for j := range c.s.Attachments {
		if j != i && c.s.Attachments[j].Present(true) && c.hasDefault(ns, j, family) {
			return true
		}
	}
	return false
}

// hasDefault reports whether the default route that attachment i requested is in place.
func (c *change) hasDefault(ns *kernel.Netns, i int, family kernel.Family) bool {
	a := &c.s.Attachments[i]
	return slices.ContainsFunc(a.Gateways, func(gw netip.Addr) bool {
		return kernel.FamilyOf(gw) == family && ns.VerifyDefaultRoute(a.IfName, gw) == nil
	})
}

// fallBack routes through the primary network's gateway if the family has no default route left. That
// happens if the record saved no routes or their link is gone.
func (c *change) fallBack(ns *kernel.Netns, d *displaced) error {
	routes, err := ns.DefaultRoutes(d.family())
	if err != nil || len(routes) > 0 {
		return err
	}
	for i := range c.s.Attachments {
		a := &c.s.Attachments[i]
		if !a.Default || !a.Present(true) {
			continue
		}
		r, err := results.Parse(a.Result, a.Conf.CNIVersion)
		if err != nil {
			return resultError(&a.Attachment, err)
		}
		gw, ok := r.Gateway(!d.V6)
		if !ok {
			return nil
		}
		if err := ns.SetDefaultRoute(a.IfName, gw); err != nil {
			return routeError(&a.Attachment, "default-route "+gw.String(), err)
		}
		d.Reported = []reportedRoutes{{Network: a.Network, IfName: a.IfName, Routes: []*types.Route{results.DefaultVia(gw)}}}
		return nil
	}
	return nil
}

// restoreResults puts the restored routes back into the other attachments' results.
func (c *change) restoreResults(i int, d displaced) error {
	for j := range c.s.Attachments {
		b := &c.s.Attachments[j]
		n := slices.IndexFunc(d.Reported, func(rep reportedRoutes) bool { return rep.IfName == b.IfName && rep.Network == b.Network })
		if j == i || n < 0 || !b.Present(true) {
			continue
		}
		r, err := results.Parse(b.Result, b.Conf.CNIVersion)
		if err != nil {
			return resultError(&b.Attachment, err)
		}
		r.SetDefaults(!d.V6, d.Reported[n].Routes)
		if err := c.updateResult(j, r); err != nil {
			return err
		}
	}
	return nil
}

// updateResult records the result of attachment j if it changed.
func (c *change) updateResult(j int, r *results.Result) error {
	b := &c.s.Attachments[j]
	raw, err := r.Bytes()
	if err != nil {
		return resultError(&b.Attachment, err)
	}
	if b.Done && bytes.Equal(raw, b.Result) {
		return nil
	}
	var link json.RawMessage
	if !b.Done {
		link = c.identify(b.IfName)
	}
	if err := c.recordResult(j, b.Attachment, r, link); err != nil {
		return err
	}
	b.Result = raw
	b.Done = true
	return nil
}
