// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"context"
	"errors"
	"net/netip"
	"time"

	networkingv1 "k8s.io/api/networking/v1"

	"github.com/weftnet/weft/internal/kube/watch"
	"github.com/weftnet/weft/internal/wake"
)

const serviceCIDRResource = "servicecidrs"

func serviceCIDRConfig() watch.Config[*networkingv1.ServiceCIDR, []netip.Prefix] {
	return watch.Config[*networkingv1.ServiceCIDR, []netip.Prefix]{
		What:     "ServiceCIDRs",
		Kind:     networkingv1.SchemeGroupVersion.WithKind("ServiceCIDR"),
		Resource: serviceCIDRResource,
		Object:   &networkingv1.ServiceCIDR{},
		List:     &networkingv1.ServiceCIDRList{},
		Trim:     trimServiceCIDR,
		Optional: 5 * time.Minute, // Kubernetes 1.32 lacks the resource
	}
}

// trimServiceCIDR also keeps the ranges of an object that is being deleted, which lasts while Services
// use it.
func trimServiceCIDR(cidr *networkingv1.ServiceCIDR) *[]netip.Prefix {
	var ranges []netip.Prefix
	for _, text := range cidr.Spec.CIDRs {
		if p, err := netip.ParsePrefix(text); err == nil { // the API server validates them
			ranges = append(ranges, p.Masked())
		}
	}
	return &ranges
}

// WatchServiceRanges caches the ServiceCIDRs until ctx ends. Run does not, because only planning needs them.
func (c *Cluster) WatchServiceRanges(ctx context.Context) error {
	c.services.Run(ctx)
	return nil
}

// ServiceRanges returns at least one Service range, or an error. Until they are cached it asks the API
// server, because a pod keeps the routes that it starts with.
func (c *Cluster) ServiceRanges(ctx context.Context) ([]netip.Prefix, error) {
	var all []netip.Prefix
	if wake.Closed(c.services.Synced()) {
		for _, row := range c.services.All() {
			all = append(all, *row...)
		}
	} else {
		ctx, cancel := context.WithTimeout(ctx, liveTimeout)
		defer cancel()
		var list networkingv1.ServiceCIDRList
		if err := c.services.Client.Get().Resource(serviceCIDRResource).MaxRetries(0).Do(ctx).Into(&list); err != nil {
			return nil, c.api.Error("list", "ServiceCIDRs", err)
		}
		for i := range list.Items {
			all = append(all, *trimServiceCIDR(&list.Items[i])...)
		}
	}
	if len(all) == 0 {
		return nil, errors.New("the API server lists no ServiceCIDR, as before Kubernetes 1.33")
	}
	return all, nil
}
