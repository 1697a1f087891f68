// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
)

// BenchmarkForwarding compares the CPU time per packet that a router pod forwards. The kernel forwards during the
// sender's system call, so the time is that of the sending thread. Batches alternate between the two nodes,
// and the figures are their medians.
func BenchmarkForwarding(b *testing.B) {
	const batch = 5000
	all := workloads()
	w := all[slices.IndexFunc(all, func(w workload) bool { return w.name == "router-without-nat" })]
	routed := primaries()[1]
	weftNode := startWeft(b, "weft", routed, nil)
	createNetworks(b) // before Multus starts, which fails an ADD while its cache lags
	nodes := []*node{startMultus(b, routed, prepareMultus(b)), weftNode}

	senders := make([]net.PacketConn, len(nodes))
	target := &net.UDPAddr{IP: net.ParseIP(internet()[0]), Port: 9}
	for i, n := range nodes {
		must(b, n.attach(b.Context(), w), n.work(b.Context(), w))
		var sink net.PacketConn
		must(b, n.in(wire, func() (err error) {
			sink, err = net.ListenUDP("udp", target)
			return err
		}), n.in(w.inner(), func() (err error) {
			senders[i], err = net.ListenPacket("udp4", ":0")
			return err
		}))
		defer sink.Close()
		defer senders[i].Close()
		eventually.NoError(b, "a packet to pass the pod of "+n.role, func() error {
			_, _ = senders[i].WriteTo([]byte{0}, target) // the read fails too
			_ = sink.SetReadDeadline(time.Now().Add(patience))
			_, _, err := sink.ReadFrom([]byte{0})
			return err
		})
	}

	times := make([][]float64, len(nodes))
	payload := make([]byte, 64)
	for b.Loop() {
		for i, n := range nodes {
			must(b, n.in(w.inner(), func() error { // for its locked thread
				before := threadTime(b)
				for range batch {
					if _, err := senders[i].WriteTo(payload, target); err != nil {
						return err
					}
				}
				times[i] = append(times[i], float64(threadTime(b)-before)/batch)
				return nil
			}))
		}
	}

	multus, weft := median(times[0]), median(times[1])
	b.ReportMetric(multus, "multus-ns/packet")
	b.ReportMetric(weft, "weft-ns/packet")
	b.ReportMetric(weft/multus, "weft/multus")
}

func threadTime(b *testing.B) time.Duration {
	b.Helper()
	var now unix.Timespec
	must(b, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now))
	return time.Duration(now.Nano())
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
