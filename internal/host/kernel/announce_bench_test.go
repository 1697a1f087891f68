// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/test/binaries"
)

// BenchmarkAnnounce compares what weft-cni adds for a dual-stack interface with the plugin's own ADD.
func BenchmarkAnnounce(b *testing.B) {
	s := newSegment(b)
	plugins := binaries.Plugins(b)
	bridge := func(command string) {
		cmd := exec.Command(filepath.Join(plugins, "bridge"))
		cmd.Env = []string{"CNI_COMMAND=" + command, "CNI_CONTAINERID=c", "CNI_IFNAME=net2", "CNI_NETNS=" + s.pod.Path(), "CNI_PATH=" + plugins}
		cmd.Stdin = strings.NewReader(`{"cniVersion":"1.0.0","name":"n","type":"bridge","bridge":"segment",
			"ipam":{"type":"static","addresses":[{"address":"10.0.0.7/24"},{"address":"fd00::7/64"}]}}`)
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("run %s: %v: %s", command, err, out)
		}
	}

	var adding, announcing time.Duration
	late := 0
	for b.Loop() {
		start := time.Now()
		bridge("ADD")
		added := time.Now()
		ns, err := kernel.OpenNetns(s.pod.Path())
		if err == nil {
			err = errors.Join(ns.Announce("net2"), ns.Close())
		}
		if errors.Is(err, kernel.ErrNotForwarding) { // weft-cni then leaves the rest to another process
			late++
		} else if err != nil {
			b.Fatal(err)
		}
		adding = adding + added.Sub(start)
		announcing = announcing + time.Since(added)
		bridge("DEL")
	}

	b.ReportMetric(100*float64(late)/float64(b.N), "%late")
	b.ReportMetric(100*announcing.Seconds()/adding.Seconds(), "%ADD")
}
