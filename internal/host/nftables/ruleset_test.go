// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nftables_test

import (
	"flag"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/filter"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

var update = flag.Bool("update", false, "write the current rulesets into testdata")

// nftVersion wrote the files in testdata. Other versions print the same rules in other words.
const nftVersion = "v1.0.6"

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

func TestRulesetForReplies(t *testing.T) {
	pod := newPod(t)
	run(t, pod, "ip", "link", "add", "eth0", "index", "7", "type", "veth")
	if err := pod.MarkReplies(7, []netip.Addr{netip.MustParseAddr("10.244.1.5"), netip.MustParseAddr("fd00:244:1::5")}); err != nil {
		t.Fatal(err)
	}
	wantRuleset(t, pod, "testdata/replies.nft")
}

// The policy admits two pods to TCP port 5432, and lets the pod open any connection to one subnet.
func TestRulesetForPolicy(t *testing.T) {
	pod := newPod(t)
	between := func(from, to string) filter.Range {
		return filter.Range{From: netip.MustParseAddr(from), To: netip.MustParseAddr(to)}
	}
	clients := filter.Allow{
		Peers: filter.Join([]filter.Range{between("10.0.0.1", "10.0.0.1"), between("fd00::3", "fd00::3")}),
		Ports: []filter.Ports{{Protocol: unix.IPPROTO_TCP, From: 5432, To: 5432}},
	}
	subnet := filter.Allow{Peers: filter.Join([]filter.Range{between("192.0.2.0", "192.0.2.255")})}
	_, err := pod.SetFilters([]filter.Link{{Name: "net1", Sides: [2]filter.Side{
		filter.Ingress: {Isolated: true, Allow: []filter.Allow{clients}},
		filter.Egress:  {Isolated: true, Allow: []filter.Allow{subnet}},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	wantRuleset(t, pod, "testdata/policy.nft")
}

func newPod(t *testing.T) *kernel.Netns {
	t.Helper()
	kerneltest.NeedIP(t)
	version, _ := exec.CommandContext(t.Context(), "nft", "--version").Output() // empty without nft
	if !strings.Contains(string(version), " "+nftVersion+" ") {
		t.Skipf("nft %s is not installed", nftVersion)
	}
	return kerneltest.Netns(t)
}

func run(t *testing.T, pod *kernel.Netns, command ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "nsenter", append([]string{"--net=" + pod.Path()}, command...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("run %s: %v: %s", command, err, out)
	}
	return string(out)
}

func wantRuleset(t *testing.T, pod *kernel.Netns, file string) {
	t.Helper()
	got := run(t, pod, "nft", "list", "ruleset")
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("the ruleset differs from %s (-want +got); if the change is intended, run the test with -update:\n%s", file, diff)
	}
}
