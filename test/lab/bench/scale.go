// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

const leasePath = "/apis/" + v1alpha1.Group + "/v1alpha1/addressleases"

// repeats is the number of runs behind a list's duration or a rate.
const repeats = 5

// load stores count objects under an etcd prefix and waits until the API server's cache has the last
// one. They get the managed fields of an object that the server wrote, so their size is realistic.
func (c *cluster) load(ctx context.Context, prefix, path, model string, count int, object func(int) metav1.Object) error {
	var written metav1.PartialObjectMetadata
	if err := c.get(ctx, path+"/"+model, &written); err != nil {
		return err
	}
	stored := make([]lab.Stored, count)
	for i := range stored {
		o := object(i)
		o.SetUID(uuid.NewUUID())
		o.SetGeneration(1)
		o.SetCreationTimestamp(written.CreationTimestamp)
		o.SetManagedFields(written.ManagedFields)
		value, err := json.Marshal(o)
		if err != nil {
			return err
		}
		stored[i] = lab.Stored{Key: []byte(prefix + o.GetName()), Value: value}
	}
	if err := c.Store(ctx, stored); err != nil {
		return err
	}
	last := path + "/" + object(count-1).GetName() + "?resourceVersion=0"
	return await(ctx, "the API server's cache", func() error { return c.get(ctx, last, &written) })
}

// coldStart starts the stopped daemon, attaches and detaches a pod, and stops it. It returns the
// milliseconds until the daemon was ready, and its peak RSS.
func (n *node) coldStart(ctx context.Context, network string) (startup, rss float64, err error) {
	start := time.Now()
	if err := n.start(ctx); err != nil {
		return 0, 0, err
	}
	startup = float64(time.Since(start).Milliseconds())
	if _, err := n.cycle(ctx, 1, []string{network}); err != nil {
		return 0, 0, err
	}
	if _, err := n.newRequests(ctx); err != nil { // waits for background work
		return 0, 0, err
	}
	if rss, err = peakRSS(n.daemon.Pid); err != nil {
		return 0, 0, err
	}
	return startup, rss, n.stop()
}

// coldStarts returns the medians of several starts of each node's daemon. The order in each round is random.
func (b *bench) coldStarts(ctx context.Context, nodes []*node, work, network string) (startup, rss row, err error) {
	startup, rss = newRow(work+": daemon's start-up", "ms"), newRow(work+": daemon's peak RSS", "MiB")
	times, sizes := rounds{}, rounds{}
	for range max(b.runs/5, 1) {
		for _, i := range rand.Perm(len(nodes)) {
			n := nodes[i]
			took, size, err := n.coldStart(ctx, network)
			if err != nil {
				return startup, rss, fmt.Errorf("%s: %w", n.column, err)
			}
			times[n.column], sizes[n.column] = append(times[n.column], took), append(sizes[n.column], size)
		}
	}
	for who := range sizes {
		rss.Values[who] = median(sizes[who])
	}
	return startup.withRounds(times), rss, nil
}

// nad is a NetworkAttachmentDefinition.
type nad struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Config string `json:"config"`
	} `json:"spec"`
}

func bulkNAD(i int) metav1.Object {
	var o nad
	o.APIVersion, o.Kind = "k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition"
	o.Namespace, o.Name = namespace, fmt.Sprint("bulk-", i)
	o.Spec.Config = macvlanConfig(o.Name, i)
	return &o
}

// manyNADs measures the daemons in a cluster with many networks.
func (b *bench) manyNADs(ctx context.Context) error {
	container, err := agentContainer()
	if err != nil {
		return err
	}
	return b.withCluster(ctx, false, func(c *cluster) error {
		nodes, err := c.startNodes(ctx, contenders()[:3]...) // those with a daemon
		if err != nil {
			return err
		}
		for _, n := range nodes {
			if err := n.stop(); err != nil {
				return err
			}
		}
		const prefix = "/registry/k8s.cni.cncf.io/network-attachment-definitions/" + namespace + "/"
		if err := c.load(ctx, prefix, nadPath, macvlans(1)[0], b.nads, bulkNAD); err != nil {
			return err
		}
		startup, rss, err := b.coldStarts(ctx, nodes, number(float64(b.nads))+" NADs", bulkNAD(b.nads-1).GetName())
		if err != nil {
			return err
		}
		alone := newRow(rss.Name+", against the chart's limit", rss.Unit)
		alone.Values[weft] = rss.Values[weft]
		b.add(startup, rss.ratioLimit(daemonRSSRatio).charted(), alone.limit(float64(container.Resources.Limits.Memory().Value())/mib))
		return nil
	})
}

const leasesPerNode = 100

// otherLease returns the lease of the ith address from 10.128.0.0, which is outside ipamRange.
func otherLease(i int, node string) *lease.Lease {
	id := fmt.Sprintf("%064x", i)
	address := netip.AddrFrom4([4]byte{10, byte(128 + i>>16), byte(i >> 8), byte(i)})
	return lease.Object("", namespace+"/other", address, lease.Holder{
		Node:      node,
		Journal:   id[32:],
		Record:    "attachments/" + id,
		Token:     id[32:],
		Container: id,
		Interface: "net1",
		Pod:       lease.Reference{Namespace: namespace, Name: fmt.Sprint("other-", i), UID: string(uuid.NewUUID())},
	})
}

// manyLeases measures the agent and the API server in a cluster whose other nodes hold many addresses.
func (b *bench) manyLeases(ctx context.Context) error {
	work := number(float64(b.leases)) + " leases of other nodes"
	return b.withCluster(ctx, false, func(c *cluster) error {
		nodes, err := c.startAllocators(ctx, weft)
		if err != nil {
			return err
		}
		if err := nodes[0].stop(); err != nil {
			return err
		}
		_, without, err := b.coldStarts(ctx, nodes, "Small cluster", ipamType(weft))
		if err != nil {
			return err
		}

		store, err := lease.Connect(c.Config())
		if err != nil {
			return err
		}
		// The bulk load overwrites this lease.
		model, err := store.Create(ctx, otherLease(0, "other-0"))
		if err != nil {
			return err
		}
		if err := c.load(ctx, "/registry/"+v1alpha1.Group+"/addressleases/", leasePath, model.Name, b.leases,
			func(i int) metav1.Object { return otherLease(i, fmt.Sprint("other-", i/leasesPerNode)) }); err != nil {
			return err
		}

		_, with, err := b.coldStarts(ctx, nodes, work, ipamType(weft))
		if err != nil {
			return err
		}
		b.add(without, with, weftRow(work+": ratio to the peak RSS without them", "", with.Values[weft]/without.Values[weft]).limit(1.1))
		if err := b.listLeases(ctx, store, work+": list one node's", "other-0", min(b.leases, leasesPerNode), repeats); err != nil {
			return err
		}
		return b.listLeases(ctx, store, work+": list all", "", b.leases, 1)
	})
}

// listLeases times the list that an agent makes or, without a node, the one that the CLI makes.
func (b *bench) listLeases(ctx context.Context, store *lease.API, name, node string, want, runs int) error {
	t, err := each(ctx, make([]struct{}, runs), 1, func(ctx context.Context, _ struct{}) error {
		leases, err := store.List(ctx, node)
		if err == nil && len(leases) < want {
			return fmt.Errorf("got %d leases, want %d", len(leases), want)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	b.add(weftRow(name+" "+number(float64(want)), "ms", quantile(t.calls, 0.5)))
	return nil
}
