// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/realistic"
)

const mib = 1 << 20

// TestMemory limits the agent's anonymous memory with realistic pods, idle and during 100 concurrent
// plans.
func TestMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("starts an agent with a thousand networks")
	}
	for _, c := range []struct{ pods, nads, limit int }{{100, 100, 25 * mib}, {250, 1000, 45 * mib}} {
		t.Run(fmt.Sprintf("%d pods %d networks", c.pods, c.nads), func(t *testing.T) {
			r := newRig(t)
			realistic.Serve(r.server)
			for i := range c.nads {
				r.putNAD(fmt.Sprint("net", i))
			}
			for i := range c.pods {
				r.server.Apply(r.pod(fmt.Sprintf("pod%d", i), fmt.Sprintf("net%d", i)))
			}
			p := r.startReady()
			rest := p.settled(t)
			t.Logf("RssAnon %.1f MiB", float64(rest)/mib)
			if rest > c.limit {
				t.Errorf("RssAnon is %.1f MiB, the limit is %d", float64(rest)/mib, c.limit/mib)
			}
			most := r.burst(100)
			t.Logf("RssAnon in a burst: %.1f MiB more", float64(most-rest)/mib)
			if most-rest > 10*mib {
				t.Errorf("a burst of 100 plans takes %.1f MiB, the limit is 10", float64(most-rest)/mib)
			}
		})
	}
}

// settled returns the agent's memory once it has stopped falling.
func (p *process) settled(t *testing.T) int {
	t.Helper()
	least, since := p.rss(t), time.Now()
	for time.Since(since) < 2*time.Second {
		time.Sleep(50 * time.Millisecond) // watches another process
		if now := p.rss(t); now < least {
			least, since = now, time.Now()
		}
	}
	return least
}

// burst plans n pods concurrently and returns the agent's peak memory.
func (r *rig) burst(n int) int {
	r.t.Helper()
	conf := []byte(r.stdin(nil))
	ctx, cancel := context.WithTimeout(r.t.Context(), eventually.Timeout)
	defer cancel()
	var asked sync.WaitGroup
	for i := range n {
		asked.Go(func() {
			p, err := r.planOf(ctx, conf, fmt.Sprintf("pod%d", i))
			if err != nil || len(p.Attachments) != 2 {
				r.t.Error(err)
			}
		})
	}
	over := make(chan struct{})
	go func() { asked.Wait(); close(over) }()
	most := 0
	for {
		most = max(most, r.agent.rss(r.t))
		select {
		case <-over:
			return max(most, r.agent.rss(r.t))
		case <-time.After(time.Millisecond):
		}
	}
}

// Concurrent plans of the maximum size stay within the DaemonSet's memory limit. A larger one is
// refused.
func TestLargePlans(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.nad("big", r.delegate("pb", "10.2.0.7/24", "cniVersion", "1.0.0", "pad", r.server.Padding(mib))))
	const pods = 12
	for i := range pods {
		r.server.Apply(r.pod(fmt.Sprint("pod", i), "big@n0,big@n1,big@n2"))
	}
	r.server.Apply(r.pod("more", strings.TrimSuffix(strings.Repeat("big,", 20), ",")))
	p := r.startReady("GOMEMLIMIT=100MiB")
	conf := []byte(r.stdin(nil))
	ctx, cancel := context.WithTimeout(t.Context(), eventually.Timeout)
	defer cancel()
	var asked sync.WaitGroup
	for i := range pods {
		asked.Go(func() {
			if p, err := r.planOf(ctx, conf, fmt.Sprint("pod", i)); err != nil || len(p.Attachments) != 4 {
				t.Error(err)
			}
		})
	}
	_, err := r.planOf(ctx, conf, "more")
	const want = "pod default/more: annotation k8s.v1.cni.cncf.io/networks: the network configurations are "
	if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "at most 4194304 are allowed") {
		t.Errorf("answer %v", err)
	}
	asked.Wait()
	p.within(t, 110)
}

// Large NADs are not cached, but can still be used.
func TestLargeNADs(t *testing.T) {
	r := newRig(t)
	const networks = 100
	r.putLargeNADs(networks, mib)
	r.server.Apply(r.pod("web", "big7,big8"))
	p := r.startWithLargeNADs()
	p.within(t, 110)
	if n := r.node().Counts.Networks; n <= networks { // the rig has some as well
		t.Errorf("%d networks", n)
	}
	if p, err := r.planOf(t.Context(), []byte(r.stdin(nil)), "web"); err != nil || len(p.Attachments) != 3 || p.ConfBytes() < 2*mib {
		t.Error(err)
	}
	r.showsTypes(networks)
}

// The NAD cache is also limited in total size.
func TestManyNADs(t *testing.T) {
	r := newRig(t)
	const networks = 1500
	r.putLargeNADs(networks, 60<<10)
	r.server.Apply(r.pod("web", "big7,big1499"))
	p := r.startWithLargeNADs()
	p.within(t, 110)
	if p, err := r.planOf(t.Context(), []byte(r.stdin(nil)), "web"); err != nil || len(p.Attachments) != 3 {
		t.Error(err)
	}
	r.showsTypes(networks)
}

// putLargeNADs creates the NADs big0, big1 and so on, each padded with size bytes.
func (r *rig) putLargeNADs(n, size int) {
	padding := r.server.Padding(size)
	for i := range n {
		r.putNAD(fmt.Sprint("big", i), "pad", padding)
	}
}

func (r *rig) putNAD(name string, pairs ...any) {
	conf := r.json(r.delegate("pb", "10.2.0.7/24", append(pairs, "cniVersion", "1.0.0")...))
	r.server.Put(map[string]any{
		"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
		"metadata": map[string]any{"name": name}, "spec": map[string]any{"config": conf},
	})
}

// startWithLargeNADs allows for decoding about 100 MB on a busy machine.
func (r *rig) startWithLargeNADs() *process {
	r.t.Helper()
	p := r.start("GOMEMLIMIT=100MiB")
	eventually.Within(r.t, 5*eventually.Timeout, "the agent to be ready", func() error {
		if n := r.node(); !n.Ready {
			return fmt.Errorf("conditions: %+v", n.Conditions)
		}
		return nil
	})
	return p
}

// showsTypes checks the number of listed NADs and the plugin type of the large ones.
func (r *rig) showsTypes(networks int) {
	r.t.Helper()
	all, err := r.debug().Networks(r.t.Context(), "")
	require.NoError(r.t, err)
	require.Greater(r.t, len(all.Networks), networks)
	for _, n := range all.Networks {
		if strings.HasPrefix(n.Name, "big") {
			assert.Empty(r.t, n.Problem)
			assert.Equal(r.t, []string{"pb"}, n.Types)
		}
	}
}

// planOf asks for a pod's plan as weft-cni does.
func (r *rig) planOf(ctx context.Context, conf []byte, pod string) (*plan.Plan, error) {
	c, err := protocol.Dial(ctx, filepath.Join(r.dir, "run", "agent.sock"))
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.Plan(ctx, protocol.PlanRequest{Conf: conf, Sandbox: plan.Sandbox{
		ContainerID: "cid-" + pod,
		IfName:      "eth0",
		Netns:       r.netns,
		Args:        "K8S_POD_NAMESPACE=default;K8S_POD_NAME=" + pod + ";K8S_POD_UID=uid-" + pod,
	}}, func(plan.Need) plan.File { return plan.File{} })
}

// within checks the agent's peak RSS against a limit in MiB.
func (p *process) within(t *testing.T, limit int) {
	t.Helper()
	most := p.highWater(t)
	t.Logf("VmHWM %.1f MiB", float64(most)/mib)
	if most > limit*mib {
		t.Errorf("VmHWM is %.1f MiB, the limit is %d", float64(most)/mib, limit)
	}
}

// highWater returns the agent's peak RSS.
func (p *process) highWater(t testing.TB) int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	var kib int
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			if _, err := fmt.Sscan(rest, &kib); err != nil {
				t.Fatal(err)
			}
		}
	}
	return kib << 10
}
