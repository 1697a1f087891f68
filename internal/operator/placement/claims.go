// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"cmp"
	"errors"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/operator/cache"
)

var byResource = cache.Index[cache.Offer]{Name: "resource", Keys: func(o *cache.Offer) []string { return o.Resources }}

// SyncError keeps the replica unready until it has its initial lists. Only pods with claims need the ResourceSlices,
// so it does not wait for them once the server has refused their list.
func (c *Controller) SyncError() error {
	if c.offers.Loading() {
		return cmp.Or(c.Subscription.SyncError(), errors.New("waiting for the initial list of ResourceSlices"))
	}
	return c.Subscription.SyncError()
}

// findProviders notes whether a DRA driver and a device plugin offer a network's resource.
func (c *Controller) findProviders(n *network, nodes []*cache.Node) {
	name := n.resourceName()
	n.advertised = slices.ContainsFunc(nodes, func(node *cache.Node) bool { return slices.Contains(node.Resources, corev1.ResourceName(name)) })
	n.claimable = len(c.offers.Find(byResource, name)) > 0
	if n.advertised {
		n.errOffers = c.offers.ListError()
	}
}
