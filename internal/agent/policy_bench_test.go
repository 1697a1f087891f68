// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"flag"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
	"github.com/weftnet/weft/test/realistic"
)

var baseline = flag.String("baseline", "", "`directory` with the binaries of a release, with which benchmarks compare")

// putPeers adds pods whose addresses are not adjacent, so that none are merged.
func (r *policyRig) putPeers(n int) {
	realistic.Serve(r.server)
	v4, v6 := netip.MustParseAddr("10.64.0.0"), netip.MustParseAddr("fd00::")
	for i := range n {
		r.putPeer("default", fmt.Sprint("web", i), v4.String(), v6.String())
		v4, v6 = v4.Next().Next(), v6.Next().Next()
	}
}

// useBridge replaces the stand-in for the primary network, and gives lan's pods their own addresses.
func (r *policyRig) useBridge(name string) {
	if err := os.Symlink(filepath.Join(binaries.Plugins(r.t), "bridge"), filepath.Join(r.binDir(), "bridge")); err != nil {
		r.t.Fatal(err)
	}
	ipam := func(subnet string) map[string]any {
		return map[string]any{"type": "host-local", "subnet": subnet, "dataDir": filepath.Join(r.dir, "ipam")}
	}
	r.write(filepath.Join(r.confDir(), "10-primary.conflist"), r.json(map[string]any{
		"cniVersion": "1.0.0", "name": "primary", "plugins": []any{map[string]any{"type": "bridge", "bridge": name, "ipam": ipam("10.1.0.0/16")}},
	}))
	r.server.Apply(r.nad("lan", map[string]any{"cniVersion": "1.0.0", "type": "macvlan", "master": "lan0", "ipam": ipam("10.9.0.0/16")}))
	r.t.Cleanup(func() { r.onHost("ip link delete " + name) })
}

func median(all []time.Duration) float64 {
	slices.Sort(all)
	return all[len(all)/2].Seconds() * 1000
}

// BenchmarkPolicyADD alternates between the ADD of a selected pod and one on a node without policy.enabled. With
// -baseline, that other node runs the given release, with policies. The target for 250 pods is 10% more than the previous release.
func BenchmarkPolicyADD(b *testing.B) {
	for _, size := range []struct{ peers, pods int }{{10, 1}, {1000, 1}, {10, 250}} {
		b.Run(fmt.Sprint("peers=", size.peers, "/pods=", size.pods), func(b *testing.B) {
			other := newPolicyRig(b)
			other.onHost(delLAN) // the next rig creates it again
			if *baseline == "" {
				delete(other.config, "policy")
			} else {
				other.weft = *baseline
			}
			rigs := []*policyRig{other, newPolicyRig(b)}
			var took [2][]time.Duration

			for i, r := range rigs {
				r.putPeers(size.peers - 1)
				r.putPolicy("default", "lan", fromWeb)
				r.config["log"] = map[string]any{"level": "info"}
				r.useBridge(fmt.Sprint("cni", i))
				r.attach() // starts the watch of the peers
				for n := 1; n < size.pods; n++ {
					name := fmt.Sprint("running", n)
					r.server.Apply(r.pod(name, "lan"))
					r.netns = kerneltest.Netns(b).Path()
					r.add(name, "lan")
				}
			}

			for n := 0; b.Loop(); n++ {
				for i, r := range rigs {
					name := fmt.Sprint("pod", n)
					r.server.Apply(r.pod(name, "lan"))
					r.netns = kerneltest.Netns(b).Path()
					time.Sleep(200 * time.Millisecond) // lets both agents finish their earlier work
					start := time.Now()
					r.add(name, "lan")
					took[i] = append(took[i], time.Since(start))
					r.del(name)
					r.server.Delete("pods", "default", name)
				}
			}

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(took[0]), "ms-other")
			b.ReportMetric(median(took[1]), "ms-selected")
			b.ReportMetric(100*(median(took[1])/median(took[0])-1), "%-more")
		})
	}
}

// BenchmarkPolicyPeers times a new peer until its packet reaches the last of ten selected pods, and reports
// the agent's peak memory under the chart's GOMEMLIMIT.
func BenchmarkPolicyPeers(b *testing.B) {
	for _, peers := range []int{1000, 10000} {
		b.Run(fmt.Sprint("peers=", peers), func(b *testing.B) {
			r := newPolicyRig(b)
			r.putPeers(peers - 1)
			r.putPolicy("default", "lan", fromWeb)
			agent, group := r.startInCgroup(b)
			for i := range 10 {
				if i > 0 {
					r.inPod("ip link set net1 down") // the next pod has the same addresses
				}
				name := fmt.Sprint("pod", i)
				r.netns = kerneltest.Netns(b).Path()
				r.server.Apply(r.pod(name, "lan"))
				r.await("the list of peers", func() bool { code, _ := r.cni("ADD", name, podAnnotations("lan")); return code == 0 })
			}

			var took []time.Duration
			for b.Loop() {
				start := time.Now()
				r.putPeer("default", "new", stranger)
				for !r.reaches(stranger) && time.Since(start) < time.Minute {
				}
				took = append(took, time.Since(start))
				r.server.Delete("pods", "default", "new")
				r.awaitOnly("after the peer has left", web)
			}

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(median(took), "ms-median")
			b.ReportMetric(slices.Max(took).Seconds()*1000, "ms-max")
			b.ReportMetric(float64(agent.highWater(b))/mib, "MiB-peak")
			b.ReportMetric(group.PeakMiB(), "MiB-cgroup")
		})
	}
}
