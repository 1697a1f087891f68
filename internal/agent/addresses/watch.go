// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package addresses

import (
	"context"
	"log/slog"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/watch"
)

// reconnectSpread is the time over which the nodes list their leases after an interruption. Each list makes
// the API server scan all leases. A longer time would leave a lost lease unnoticed for longer.
const reconnectSpread = 15 * time.Second

// WatchLeases returns a function that reports the changes of a node's leases to its allocator until its
// context ends. Call it before the allocator runs, which then needs no list of its own.
func WatchLeases(api *client.Client, node string, a *lease.Allocator, log *slog.Logger) func(context.Context) {
	a.AwaitList()
	var leases *watch.Cache[*lease.Lease, lease.Lease]
	leases = watch.New(api, watch.Config[*lease.Lease, lease.Lease]{
		What:     "address leases of this node",
		Kind:     v1alpha1.GroupVersion().WithKind(v1alpha1.LeaseKind),
		Resource: v1alpha1.LeaseResource,
		Object:   &lease.Lease{},
		List:     &v1alpha1.AddressLeaseList{},
		Labels:   lease.NodeLabel(node),
		Trim:     func(l *lease.Lease) *lease.Lease { l.ManagedFields = nil; return l },
		Changed:  func(name types.NamespacedName, _, now *lease.Lease) { a.Observe(name.Name, now) },
		// A lease that came and went before a list or between two watches causes no event, and nor does a
		// restore of etcd.
		Listed: func() { a.Listed(leases.All()) },
		Relist: reconnectSpread,
	}, log)
	return leases.Run
}
