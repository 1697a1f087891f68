// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package linkwatch

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

// BenchmarkBusyHost reports the CPU use of a Watcher with 110 pods and 2,000 host links, while an
// unrelated veth is added and removed twice a second. The target is 20 millicores. Run it with
// -benchtime=130x to include one of the periodic listings.
func BenchmarkBusyHost(b *testing.B) {
	kerneltest.Need(b)
	ip := func(commands string) {
		cmd := exec.Command("ip", "-batch", "-")
		cmd.Stdin = strings.NewReader(commands)
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("change the host's links: %v: %s", err, out)
		}
	}

	var create strings.Builder
	var bases []recordwatch.Base
	for i := range 1000 {
		fmt.Fprintf(&create, "link add a%d group 1 up type veth peer name b%[1]d\n", i)
		if i < 110 {
			bases = append(bases, recordwatch.Base{Name: fmt.Sprint("a", i), Veth: true})
		}
	}
	ip(create.String())
	defer ip("link del group 1\n")

	n := newNode(bases...)
	ctx, stop := context.WithCancel(b.Context())
	var group sync.WaitGroup
	group.Go(func() { _ = n.Run(ctx) })
	<-n.Watcher.Synced()

	tick := time.NewTicker(time.Second / 2)
	defer tick.Stop()
	before := cpuTime(b)
	for b.Loop() {
		ip("link add other up type veth peer name other2\nlink del other\n")
		<-tick.C
	}
	b.ReportMetric(1000*(cpuTime(b)-before).Seconds()/b.Elapsed().Seconds(), "millicores")

	stop()
	if group.Wait(); len(n.State().links) != len(bases) || len(n.events) > 0 {
		b.Errorf("%d interfaces are watched and the events are %q, want %d and none", len(n.State().links), n.events, len(bases))
	}
}

// cpuTime excludes that of ip(8).
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
