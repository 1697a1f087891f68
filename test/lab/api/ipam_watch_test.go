// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/agent/addresses"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/client"
)

var allocators = flag.Int("allocators", 3, "TestIPAMLeasesHeal: the number of nodes")

// Each node runs an allocator and its watch with the agent's permissions, and has one address. The log has
// the cost in requests.
func TestIPAMLeasesHeal(t *testing.T) {
	r, log := newIPAMRig(t), slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	n, start := *allocators, time.Now()
	leased := func(what string) {
		t.Helper()
		inTime(t, what, func() error { return r.count("", n) })
		t.Logf("%s: %.2f requests per node, %s", what, float64(r.requests.Swap(0))/float64(n), time.Since(start).Round(time.Millisecond))
		start = time.Now()
	}
	r.requests.Store(0)
	for i := range n {
		node, req := fmt.Sprint("node-", i), r.request(`"range":"10.0.0.0/16"`, "")
		req.Tokens = []string{node}
		addr := ipam.Set(req.Ranges[0].Usable).At(uint64(i))
		use := lease.Use{Owner: lease.Owner{Record: node}, Request: req, Result: ipam.Result{Addresses: []ipam.Address{req.Ranges[0].Address(addr)}}}
		_, err := r.admin.Create(ctx, lease.Object("", req.Network, addr, lease.Holder{Node: node, Journal: "journal", Record: node, Token: node}))
		r.must(err)
		api, err := client.New(r.agentConfig(node))
		r.must(err)
		a := lease.New(lease.Config{
			Store: lease.NewAPI(api.JSON()), Node: node, Journal: func() (string, error) { return "journal", nil },
			Check: func(lease.Holder, netip.Addr) (ipam.TokenState, error) { return ipam.TokenLive, nil },
			InUse: func() ([]lease.Use, error) { return []lease.Use{use}, nil },
		})
		watch := addresses.WatchLeases(api, node, a, log)
		running.Go(func() { watch(ctx) })
		running.Go(func() { _ = a.Run(ctx) })
		inTime(t, "the first list", func() error {
			if api.Requests()["watch addressleases"] == 0 || a.Stats().Held == 0 {
				return fmt.Errorf("%s has sent only %v", node, api.Requests())
			}
			return nil
		})
	}
	leased("start")
	r.kubectl("delete", "--raw=/apis/weftnet.github.io/v1alpha1/addressleases")
	leased("deleted leases")
	r.kubectl("delete", "crd", "addressleases.weftnet.github.io")
	r.kubectl("apply", "--filename=../../../deploy/ipam/crd-addressleases.yaml")
	leased("deleted CRD")
}
