// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/dra/ipamnet"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/tenant"
)

// Leases is implemented by *lease.Allocator.
type Leases interface {
	Allocate(ctx context.Context, owner lease.Owner, requests []ipam.Request) ([]ipam.Result, error)
	Decline(ctx context.Context, r *ipam.Request, conflicts []ipam.Conflict) error
	Verify(ctx context.Context, u lease.Use) error
	Changed(record string)
}

// IPAM holds the dependencies of the parameter ipamNetwork.
type IPAM struct {
	Leases    Leases // nil if IPAM is disabled
	Isolation ipamnet.Isolation
	// Network returns a NetworkAttachmentDefinition's spec.config and tenant rules.
	Network func(ctx context.Context, namespace, name string) (string, tenant.Rules, error)
	// NodeLabels is called only for a network whose ranges or routes depend on them.
	NodeLabels func(ctx context.Context) (map[string]string, error)
}

var errIPAMDisabled = errors.New("IPAM is disabled on this node; set ipam.enabled")

func usesIPAM(body record.Claim) bool {
	return slices.ContainsFunc(body.Devices, func(d record.Device) bool { return d.Config.IPAMNetwork != "" })
}

func needsAddresses(d record.Device) bool {
	return d.Config.IPAMNetwork != "" && len(d.Addressing.Addrs) == 0
}

// dropAddresses makes the next setup lease new addresses. No link may still have the old ones.
func dropAddresses(body *record.Claim) {
	body.PodName = ""
	for i := range body.Devices {
		body.Devices[i].Lease = nil
		body.Devices[i].Addressing = record.Addressing{}
	}
}

func networkError(body record.Claim, d record.Device, err error) error {
	return &Error{Claim: nameOf(body), Request: d.Request, Device: d.Name, Field: "ipamNetwork", Value: d.Config.IPAMNetwork, Err: err}
}

// planAddresses gives each device that needs addresses a request with new tokens. It only reads.
func (c *Claims) planAddresses(ctx context.Context, p *claimPlan) error {
	for i, d := range p.body.Devices {
		if !needsAddresses(d) {
			continue
		}
		if err := c.planLease(ctx, p, i); err != nil {
			return networkError(p.body, d, err)
		}
	}
	return nil
}

// planLease sets the address request and the routes of device i.
func (c *Claims) planLease(ctx context.Context, p *claimPlan, i int) error {
	d := &p.body.Devices[i]
	request, err := c.addressRequest(ctx, p.body.Namespace, *d)
	if err != nil {
		return err
	}
	if d.Addressing.Routes, err = routesOf(request); err != nil {
		return err
	}
	if p.body.PodName == "" {
		if p.body.PodName, err = c.consumerName(ctx, p.body); err != nil {
			return err
		}
	}
	request.Interface = c.podName(p.devices[i].Manager(), p.devices[i], d.Config, d.Saved)
	for range request.Ranges {
		request.Tokens = append(request.Tokens, ipam.TokenInBoot(journal.NewToken(), c.cfg.Boot))
	}
	d.Lease = &record.Lease{Request: request}
	return nil
}

func (c *Claims) addressRequest(ctx context.Context, claimNamespace string, d record.Device) (ipam.Request, error) {
	if c.cfg.IPAM.Leases == nil {
		return ipam.Request{}, errIPAMDisabled
	}
	namespace, name, err := c.cfg.IPAM.Isolation.Resolve(claimNamespace, d.Config.IPAMNetwork)
	if err != nil {
		return ipam.Request{}, err
	}
	config, rules, err := c.cfg.IPAM.Network(ctx, namespace, name)
	if err != nil {
		return ipam.Request{}, err
	}
	if err := rules.Admit(claimNamespace); err != nil {
		return ipam.Request{}, fmt.Errorf("cannot use network %s/%s: %w", namespace, name, err)
	}
	labels := func() (map[string]string, error) { return c.cfg.IPAM.NodeLabels(ctx) }
	request, err := ipamnet.RequestOn(labels, namespace+"/"+name, config, d.Config)
	if err != nil {
		return ipam.Request{}, err
	}
	if request.Sticky && d.Config.PodIfName == "" {
		return ipam.Request{}, ipamnet.ErrSticky
	}
	return request, nil
}

// routesOf decodes a network's routes. As with CNI plugins, the gateway defaults to that of the first
// address of the same family.
func routesOf(r ipam.Request) (routes []kernel.StaticRoute, _ error) {
	if len(r.Routes) == 0 {
		return nil, nil
	}
	if err := json.Unmarshal(r.Routes, &routes); err != nil {
		return nil, fmt.Errorf("NetworkAttachmentDefinition %s: ipam.routes: %w", r.Network, err)
	}
	var gateways []netip.Addr
	for _, from := range r.Ranges {
		gateways = append(gateways, from.Gateway)
	}
	for _, static := range r.Static {
		gateways = append(gateways, static.Gateway)
	}
	for i, route := range routes {
		n := slices.IndexFunc(gateways, func(gateway netip.Addr) bool { return gateway.BitLen() == route.Destination.Addr().BitLen() })
		if n >= 0 && !route.Gateway.IsValid() {
			routes[i].Gateway = gateways[n]
		}
	}
	return routes, nil
}

// consumerName returns the name of the pod that a claim is prepared for.
func (c *Claims) consumerName(ctx context.Context, body record.Claim) (string, error) {
	claim, err := c.cfg.API.Claim(ctx, nameOf(body))
	if err != nil {
		return "", err
	}
	for _, ref := range claim.Status.ReservedFor {
		if ref.UID == podOf(body) {
			return ref.Name, nil
		}
	}
	return "", fmt.Errorf("the claim is no longer reserved for the pod with UID %s", podOf(body))
}

// leaseAddresses sends the requests of planAddresses, which must be in the record. The answer is
// synced too, so that the pod keeps its addresses after a power loss.
func (c *Claims) leaseAddresses(ctx context.Context, rec *journal.Record, body *record.Claim) error {
	var devices []*record.Device
	var requests []ipam.Request
	for i, d := range body.Devices {
		if needsAddresses(d) {
			devices = append(devices, &body.Devices[i])
			requests = append(requests, d.Lease.Request)
		}
	}
	if len(requests) == 0 {
		return nil
	}
	defer c.tokensChanged(types.UID(body.UID))
	results, err := c.cfg.IPAM.Leases.Allocate(ctx, ownerOf(*body), requests)
	if err != nil {
		return &Error{Claim: nameOf(*body), Field: "ipamNetwork", Err: err}
	}
	for i, d := range devices {
		d.Lease.Result = &results[i]
		for _, addr := range slices.Concat(results[i].Addresses, requests[i].Static) {
			d.Addressing.Addrs = append(d.Addressing.Addrs, addr.Address)
		}
	}
	if err := writeIntent(rec.Extend, *body, c.cfg.Boot); err != nil {
		return fmt.Errorf("record the addresses of claim %s: %w", nameOf(*body), err)
	}
	return nil
}

// verifyAddresses checks a claim's leases after a reboot, when no link has the addresses. A device
// whose address went to another pod, or that was adopted without its tokens, needs new ones.
func (c *Claims) verifyAddresses(ctx context.Context, body *record.Claim) error {
	for i, d := range body.Devices {
		if use, answered := useOf(*body, d); answered {
			if c.cfg.IPAM.Leases == nil {
				return networkError(*body, d, errIPAMDisabled)
			}
			err := c.cfg.IPAM.Leases.Verify(ctx, use)
			if err == nil {
				continue
			}
			if !errors.Is(err, lease.ErrInUse) {
				return networkError(*body, d, err)
			}
			c.cfg.Log.WarnContext(ctx, "a claim's address was reassigned while the node was down; leasing another",
				"claim", nameOf(*body).String(), "error", err)
		}
		body.Devices[i].Addressing = record.Addressing{}
	}
	return nil
}

// tokensChanged makes the allocator release, in the background, the leases that a record no longer has.
func (c *Claims) tokensChanged(uid types.UID) {
	if c.cfg.IPAM.Leases != nil {
		c.cfg.IPAM.Leases.Changed(RecordPrefix + string(uid))
	}
}
