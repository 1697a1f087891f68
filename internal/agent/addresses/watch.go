// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"log/slog"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/watch"
)

// WatchLeases returns a function that reports the changes of a node's leases to its allocator until its
// context ends.
func WatchLeases(api *client.Client, node string, a *lease.Allocator, log *slog.Logger) func(context.Context) {
	return watch.New(api, watch.Config[*lease.Lease, lease.Lease]{
		What: "address leases of this node", Kind: v1alpha1.GroupVersion().WithKind(v1alpha1.LeaseKind), Resource: v1alpha1.LeaseResource,
		Object: &lease.Lease{}, List: &v1alpha1.AddressLeaseList{}, Labels: lease.NodeLabel(node),
		Trim:    func(l *lease.Lease) *lease.Lease { l.ManagedFields = nil; return l },
		Changed: func(name types.NamespacedName, _, now *lease.Lease) { a.Observe(name.Name, now) },
		// A lease that came and went before a list or between two watches causes no event, and nor does a
		// restore of etcd.
		Listed: a.Reconnected, Recovered: a.Reconnected,
	}, log).Run
}
