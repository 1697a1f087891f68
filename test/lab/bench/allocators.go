// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
)

const (
	// fullLeases fill fullRange, and mostLeases 90% of largeRange. Both start at otherLease(1).
	fullRange, fullLeases  = "10.128.0.0/20", 1<<12 - 2
	largeRange, mostLeases = "10.128.0.0/16", 1 << 16 * 9 / 10
	// backoffTime is how long an allocator takes to reach its longest wait on a full range.
	backoffTime = 90 * time.Second
	// releaseInterval is the time between releases in the full range.
	releaseInterval = 5 * time.Second
)

// traffic counts requests, and the bytes of their responses after decompression.
type traffic struct {
	http.RoundTripper
	requests, bytes atomic.Int64
}

func (t *traffic) RoundTrip(request *http.Request) (*http.Response, error) {
	t.requests.Add(1)
	response, err := t.RoundTripper.RoundTrip(request)
	if err == nil {
		response.Body = countedBody{response.Body, &t.bytes}
	}
	return response, err
}

// take returns the counts, divided by per, and resets them.
func (t *traffic) take(per float64) (requests, mebibytes float64) {
	return float64(t.requests.Swap(0)) / per, float64(t.bytes.Swap(0)) / mib / per
}

type countedBody struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(int64(n))
	return n, err
}

// fleet is many nodes' allocators in this process.
type fleet struct {
	*cluster
	traffic
	store, admin *lease.API // only store is counted
}

// manyAllocators measures what nodes ask of the API server when a range is full or nearly full.
func (b *bench) manyAllocators(ctx context.Context) error {
	return b.withCluster(ctx, false, func(c *cluster) (err error) {
		f := &fleet{cluster: c}
		config := c.Config()
		if f.admin, err = lease.Connect(config); err != nil {
			return err
		}
		config.Wrap(func(next http.RoundTripper) http.RoundTripper { f.RoundTripper = next; return &f.traffic })
		if f.store, err = lease.Connect(config); err != nil {
			return err
		}
		if err := c.apply(ctx, "deploy/ipam/crd-addressleases.yaml"); err != nil {
			return err
		}
		if _, err := f.admin.Create(ctx, otherLease(1, "other-0")); err != nil {
			return err
		}
		if err := f.fullRange(ctx); err != nil {
			return err
		}
		return f.lowest(ctx)
	})
}

// fill leases the lowest addresses of a subnet. It returns a request for it, and the MiB of listing
// those leases, which is what a search of every block reads.
func (f *fleet) fill(ctx context.Context, subnet string, leases int, order string) (r ipam.Request, listed float64, err error) {
	if err := f.load(ctx, "/registry/"+v1alpha1.Group+"/addressleases/", leasePath, otherLease(1, "").Name, leases,
		func(i int) metav1.Object { return otherLease(i+1, fmt.Sprint("other-", i/leasesPerNode)) }); err != nil {
		return r, 0, err
	}
	config, err := ipam.Parse([]byte(addressOnly("other", ipam.Type, fmt.Sprintf(`"range":%q,"order":%q`, subnet, order))), nil)
	if err != nil {
		return r, 0, err
	}
	if r, err = config.Request(nil, nil); err != nil {
		return r, 0, err
	}
	r.Network = namespace + "/other"
	r.CNIName = "other"
	r.Interface = "net1"
	f.take(1)
	for i := 0; i < leases && err == nil; i += 1024 {
		_, _, err = f.store.Block(ctx, "", ipam.Set(r.Ranges[0].Usable).At(uint64(i)))
	}
	_, listed = f.take(1)
	return r, listed, err
}

// node returns a function that makes one allocation with a new node's allocator.
func (f *fleet) node(ctx context.Context, r ipam.Request) func() error {
	allocator := lease.New(lease.Config{
		Store:   f.store,
		Node:    fmt.Sprint("node-", mathrand.Uint64()),
		Journal: func() (string, error) { return "journal", nil },
		Check:   func(lease.Holder, netip.Addr) (ipam.TokenState, error) { return ipam.TokenLive, nil },
	})
	return func() error {
		r.Tokens = []string{rand.Text()}
		_, err := allocator.Allocate(ctx, lease.Owner{Record: r.Tokens[0]}, []ipam.Request{r})
		return err
	}
}

// fullRange lets one pod on each node wait for an address, while other pods release theirs.
func (f *fleet) fullRange(ctx context.Context) error {
	r, listed, err := f.fill(ctx, fullRange, fullLeases, "random")
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	pods, running := errgroup.WithContext(running)
	var served atomic.Int64
	// The first searches take turns, because the API server shares this host's cores.
	if _, err := each(running, make([]struct{}, f.bench.allocators), 4, func(context.Context, struct{}) error {
		allocate := f.node(running, r)
		if err := allocate(); !errors.Is(err, lease.ErrFull) {
			return errors.Join(errors.New("the range is not reported as full"), err)
		}
		pods.Go(func() error { return retryLikeKubelet(running, allocate, &served) })
		return nil
	}); err != nil {
		return errors.Join(err, context.Cause(running))
	}
	_, first := f.take(float64(f.bench.allocators))

	const releases = 24
	err = pause(running, backoffTime)
	f.take(1)
	start := time.Now()
	for i := 0; i < releases && err == nil; i++ {
		var l *lease.Lease
		if l, err = f.admin.Get(running, otherLease(2+i*100, "").Name); err == nil {
			err = errors.Join(f.admin.Delete(running, l), pause(running, releaseInterval))
		}
	}
	requests, size := f.take(time.Since(start).Minutes())
	stop()
	if err := errors.Join(pods.Wait(), err); err != nil {
		return err
	}
	work := number(float64(f.bench.allocators)) + " nodes wait for a full /20: "
	f.bench.add(weftRow(work+"responses to a node's first search", "MiB", first),
		weftRow(work+"API requests per minute", "", requests), weftRow(work+"responses per minute", "MiB", size),
		weftRow(work+"ratio to one list per node and minute", "", size/listed/float64(f.bench.allocators)).limit(0.1),
		weftRow(fmt.Sprint(work, "pods that got one of ", releases, " released addresses"), "", float64(served.Load())))
	return nil
}

// retryLikeKubelet repeats allocate every 10 to 15 seconds until it succeeds or ctx ends.
func retryLikeKubelet(ctx context.Context, allocate func() error, served *atomic.Int64) error {
	for pause(ctx, 10*time.Second+mathrand.N(5*time.Second)) == nil {
		switch err := allocate(); {
		case err == nil:
			served.Add(1)
			return nil
		case ctx.Err() == nil && !errors.Is(err, lease.ErrFull):
			return err
		}
	}
	return nil
}

// lowest allocates one address on each of a tenth of the nodes, none of which has seen the range before.
func (f *fleet) lowest(ctx context.Context) error {
	r, listed, err := f.fill(ctx, largeRange, mostLeases, "lowest")
	if err != nil {
		return err
	}
	pods := max(f.bench.allocators/10, 1)
	t, err := each(ctx, make([]struct{}, pods), 1, func(ctx context.Context, _ struct{}) error { return f.node(ctx, r)() })
	if err != nil {
		return err
	}
	const work = "Order `lowest` in a /16 that is 90% full: "
	requests, size := f.take(float64(pods))
	f.bench.add(weftRow(work+"time per address", "ms", quantile(t.calls, 0.5)),
		weftRow(work+"API requests per address", "", requests), weftRow(work+"responses per address", "MiB", size),
		weftRow(work+"ratio to listing its leases", "", size/listed).limit(0.1))
	return nil
}
