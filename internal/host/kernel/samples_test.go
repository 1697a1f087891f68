// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/host/kernel"
)

// replay sends the nftables requests that release 0.4.0 sent for net1 on a little-endian machine. Never
// regenerate them.
func (f *filtered) replay(table string) {
	f.t.Helper()
	messages, err := os.ReadFile("testdata/b322f5ae/" + table + ".netlink")
	f.must(err)
	f.must(kernel.Commit(f.pod, messages))
}

// The sample lets in only TCP to port 80.
func TestReplacePolicyTableOfVersion1(t *testing.T) {
	f := newFiltered(t)
	f.replay("weft-policy")
	ends := f.udp("10.0.0.1:1000", "10.0.0.2:2000")
	f.blocked("UDP under the old table", filter.Ingress, ends[0], ends[1])
	before := f.dropped()
	f.set(allow(unix.IPPROTO_UDP, 2000, 2000, "10.0.0.1"), nil)
	f.passes("UDP under the new table", ends[0], ends[1])
	if got := f.dropped(); got != before {
		t.Errorf("the counters are %v, want still %v", got, before)
	}
}

func TestEndSilenceOfVersion1(t *testing.T) {
	f := newFiltered(t)
	f.replay("weft-silent")
	ends := f.udp("10.0.0.2:2000", "10.0.0.1:1000")
	if _, err := ends[0].Write([]byte{0}); !errors.Is(err, unix.EPERM) {
		t.Errorf("got %v, want the packet dropped", err)
	}
	f.must(f.pod.SetSilent("net1", false))
	f.passes("UDP after the silence", ends[0], ends[1])
}
