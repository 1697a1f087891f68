// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/weftnet/weft/internal/agent"
	"github.com/weftnet/weft/internal/agent/config"
	"github.com/weftnet/weft/internal/logs"
	"github.com/weftnet/weft/internal/logs/logstest"
)

// TestInProcess runs the agent in the test process, for the race detector and the goroutine leak
// check, and queries it while pods are added and deleted.
func TestInProcess(t *testing.T) {
	const pods = 8
	r := newIPAMRig(t, "weft-ipam")
	path := filepath.Join(r.dir, "agent.yaml")
	r.write(path, r.json(r.config))
	cfg, err := config.Load(path, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	before := goleak.IgnoreCurrent()
	log := &logstest.Buffer{}
	a, err := agent.New(cfg, "v0", logs.New(log, slog.LevelDebug, "json"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	r.await("the agent is ready", func() bool { return r.node().Ready })

	var work, look sync.WaitGroup
	over := make(chan struct{})
	for range 2 {
		look.Go(func() {
			c := r.debug()
			for {
				_, err1 := c.Node(t.Context())
				_, err2 := c.Pods(t.Context(), "", "")
				_, err3 := c.Networks(t.Context(), "")
				if err1 != nil || err2 != nil || err3 != nil {
					t.Error(err1, err2, err3)
					return
				}
				select {
				case <-over:
					c.Close()
					return
				case <-time.After(time.Millisecond):
				}
			}
		})
	}
	for i := range pods {
		pod := fmt.Sprintf("pod%d", i)
		network := "neta"
		if i < 2 {
			network = "pool" // has two addresses
		}
		r.server.Apply(r.pod(pod, network))
		work.Go(func() {
			for _, verb := range []string{"ADD", "DEL"} {
				if err := r.call(verb, pod, podAnnotations(network)).Run(); err != nil {
					t.Errorf("%s of %s: %v", verb, pod, err)
				}
			}
		})
	}
	work.Wait()
	r.awaitHolder(lowAddress, "")
	r.awaitHolder(highAddress, "")
	close(over)
	look.Wait()
	r.wantClean()
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if err := goleak.Find(before); err != nil {
		t.Error(err)
	}
	if t.Failed() || strings.Contains(log.String(), "panic") {
		t.Errorf("log:\n%s", log)
	}
}
