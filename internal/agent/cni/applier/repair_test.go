// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/weftnet/weft/internal/agent/cni/applier"
	"github.com/weftnet/weft/internal/agent/cni/linkwatch"
	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// lossyNode has lost interfaces. The repairs of networks whose name starts with "slow" never end.
type lossyNode struct {
	mu      sync.Mutex
	losses  []linkwatch.Loss
	started map[string]int // by network
}

func (n *lossyNode) lose(network string, pods int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range pods {
		n.losses = append(n.losses, linkwatch.Loss{
			Repairable: true,
			Sandbox:    &recordwatch.Sandbox{Sandbox: &record.Sandbox{Key: journal.Key(fmt.Sprint(network, "-", i))}},
			Attachment: &record.Attachment{Network: network, IfName: "net1"},
		})
	}
}

func (n *lossyNode) list() []linkwatch.Loss {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.losses
}

func (n *lossyNode) Do(ctx context.Context, _ string, req apply.Request) (apply.Response, error) {
	network, _, _ := strings.Cut(string(req.Key), "-")
	n.mu.Lock()
	n.started[network]++
	n.mu.Unlock()
	if strings.HasPrefix(network, "slow") {
		<-ctx.Done()
	}
	return apply.Response{Outcome: apply.Done}, nil
}

func TestSlowNetworksDoNotDelayAnothersRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &lossyNode{started: map[string]int{}}
		a := applier.New(applier.Options{Runner: n, Losses: n.list}, slog.New(slog.DiscardHandler))
		go func() { _ = a.RunRepair(t.Context()) }()
		for _, network := range []string{"slow1", "slow2", "fast"} {
			n.lose(network, 20)
			a.WakeRepair()
			synctest.Wait()
		}
		if want := map[string]int{"slow1": 8, "slow2": 1, "fast": 20}; !maps.Equal(n.started, want) {
			t.Errorf("repairs started: %v, want %v", n.started, want)
		}
		for i := range 20 {
			n.lose(fmt.Sprint("slower", i), 1)
		}
		a.WakeRepair()
		synctest.Wait()
		if got := len(n.started) - 3; got != 7 {
			t.Errorf("%d further repairs started, want 7 for a total of 16 at once", got)
		}
	})
}
