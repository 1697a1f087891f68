// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"flag"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/agent/addresses"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/client"
)

var allocators = flag.Int("allocators", 3, "TestIPAMLeasesHeal and BenchmarkIPAMReconnect: the number of nodes")

// leaseTo creates n leases for a node, and returns what its records would say about them.
func (r *ipamRig) leaseTo(node, n int) (uses []lease.Use) {
	req := r.request(`"range":"10.0.0.0/14"`, "")
	for i := node * n; i < (node+1)*n; i++ {
		id := fmt.Sprintf("%064d", i) // as long as a container's ID
		addr := ipam.Set(req.Ranges[0].Usable).At(uint64(i))
		owner := lease.Owner{Record: id, Container: id, Pod: lease.Reference{Namespace: r.namespace, Name: id[40:], UID: id[28:]}}
		req.Tokens = []string{id[32:]}
		uses = append(uses, lease.Use{Owner: owner, Request: req, Result: ipam.Result{Addresses: []ipam.Address{req.Ranges[0].Address(addr)}}})
		holder := lease.Holder{Node: nodeName(node), Journal: "journal", Record: id, Token: id[32:], Container: id, Pod: owner.Pod, Interface: "net1"}
		if _, err := r.admin.Create(r.t.Context(), lease.Object("", req.Network, addr, holder)); err != nil {
			r.t.Error(err)
		}
	}
	return uses
}

func nodeName(i int) string { return fmt.Sprint("node-", i) }

// runAllocator runs a node's allocator and its watch until the test ends, and waits for their first list.
func (r *ipamRig) runAllocator(node string, conn *rest.Config, uses []lease.Use) {
	api, err := client.New(conn)
	r.must(err)
	a := lease.New(lease.Config{
		Store:   lease.NewAPI(api.JSON()),
		Node:    node,
		Journal: func() (string, error) { return "journal", nil },
		Check:   func(lease.Holder, netip.Addr) (ipam.TokenState, error) { return ipam.TokenLive, nil },
		InUse:   func() ([]lease.Use, error) { return uses, nil },
	})
	watch := addresses.WatchLeases(api, node, a, slog.New(slog.DiscardHandler))
	var running sync.WaitGroup
	running.Go(func() { watch(r.t.Context()) })
	running.Go(func() { _ = a.Run(r.t.Context()) })
	r.t.Cleanup(running.Wait)
	inTime(r.t, "the first list", func() error {
		if api.Requests()["watch addressleases"] == 0 || a.Stats().Held == 0 {
			return fmt.Errorf("%s has sent only %v", node, api.Requests())
		}
		return nil
	})
}

// Each node runs an allocator and its watch with the agent's permissions, and has one address. The log has
// the cost in requests.
func TestIPAMLeasesHeal(t *testing.T) {
	r := newIPAMRig(t)
	n := *allocators
	start := time.Now()
	done := func(what string) {
		t.Helper()
		t.Logf("%s: %.2f requests per node, %s", what, float64(r.requests.Swap(0))/float64(n), time.Since(start).Round(time.Millisecond))
		start = time.Now()
	}
	healed := func(what string) {
		t.Helper()
		eventually.Within(t, 2*time.Minute, what, func() error { return r.count("", n) })
		done(what)
	}
	r.requests.Store(0)
	for i := range n {
		r.runAllocator(nodeName(i), r.agentConfig(nodeName(i)), r.leaseTo(i, 1))
	}
	healed("start")
	r.kubectl("delete", "--raw=/apis/weftnet.github.io/v1alpha1/addressleases")
	healed("deleted leases")
	r.kubectl("delete", "crd", "addressleases.weftnet.github.io", "--timeout=2m")
	done("deletion of the CRD")
	r.kubectl("apply", "--filename=../../../deploy/ipam/crd-addressleases.yaml")
	healed("new CRD")
}
