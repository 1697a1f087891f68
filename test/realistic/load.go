// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package realistic

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/wake"
)

// KeepChurning replaces 50 pods each second, until stop is called.
func (c Cluster) KeepChurning(server *kubetest.Server) (stop func()) {
	step := 0
	return repeat(200*time.Millisecond, func() {
		c.churn(server, step)
		step++
	})
}

// WatchMemory samples the anonymous memory of a process, which the kernel cannot reclaim to meet a limit. The
// function ends that, and returns the peak in MiB.
func WatchMemory(pid int) (peak func() float64) {
	most := 0
	stop := repeat(10*time.Millisecond, func() {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty once the process has ended
		_, value, _ := strings.Cut(string(status), "RssAnon:")
		var kib int
		if _, err := fmt.Sscan(value, &kib); err == nil {
			most = max(most, kib)
		}
	})
	return func() float64 {
		stop()
		return float64(most) / 1024
	}
}

func repeat(interval time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for wake.Pause(ctx, interval) {
			f()
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
