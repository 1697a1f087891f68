// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package size

import (
	"fmt"
	"net/http"
	"net/netip"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/test/binaries"
	"github.com/weftnet/weft/test/realistic"
)

const somePod = "team-0/checkout-6f7c9d58b4-0"

// commands are those that read the whole cluster.
var commands = []string{
	"doctor --cluster",
	"doctor --cluster --migrate",
	"explain pod " + somePod,
	"explain traffic 10.64.0.10 10.64.0.20 --port 80",
	"get addresses -A",
	"get networks -A",
	"get pods -A",
	"ipam import --dry-run",
	"get nodes",
	"get pools -A",
}

type result struct {
	code    int
	output  string
	cpu     time.Duration
	peakMiB float64
}

func weft(t testing.TB, server *kubetest.Server, args string) result {
	t.Helper()
	var output strings.Builder
	cmd := exec.Command(filepath.Join(binaries.Weft(t, "weft"), "weft"), append(strings.Fields(args), "--kubeconfig="+server.Kubeconfig(nil))...)
	cmd.Env = []string{}
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	peak := realistic.WatchMemory(cmd.Process.Pid)
	cmd.Wait()

	state := cmd.ProcessState
	return result{code: state.ExitCode(), output: output.String(), cpu: state.UserTime() + state.SystemTime(), peakMiB: peak()}
}

func succeeds(t testing.TB, server *kubetest.Server, args string) result {
	t.Helper()
	r := weft(t, server, args)
	if r.code != 0 {
		t.Fatalf("weft %s exits with %d, want 0:\n%.3000s", args, r.code, r.output)
	}
	return r
}

// BenchmarkCommands reports each command's peak memory with 30,000 pods, and its CPU time as a multiple of that with 3,000.
func BenchmarkCommands(b *testing.B) {
	small, _ := newCluster(b, 3000)
	large, c := newCluster(b, 30_000)
	defer c.KeepChurning(large)()

	for _, args := range commands {
		b.Run(args, func(b *testing.B) {
			var smallCPU, largeCPU time.Duration
			var peak float64
			for b.Loop() {
				smallCPU += succeeds(b, small, args).cpu
				r := succeeds(b, large, args)
				largeCPU += r.cpu
				peak = max(peak, r.peakMiB)
			}
			b.ReportMetric(peak, "MiB-peak")
			b.ReportMetric(largeCPU.Seconds()/float64(b.N), "s-CPU")
			b.ReportMetric(float64(largeCPU)/float64(smallCPU), "CPU-ratio")
		})
	}
}

func TestCommandsListAllPodsAtMostOnce(t *testing.T) {
	const pods, pages = 600, 2
	server, _ := newCluster(t, pods)
	for _, args := range commands {
		server.ResetRequests()
		succeeds(t, server, args)

		got := 0
		for _, r := range server.Requests() {
			if r.Resource == "pods" && r.Namespace == "" {
				got++
			}
		}
		if got > pages {
			t.Errorf("weft %s reads %d pages of pods, want at most %d", args, got, pages)
		}
	}
}

func wantIncomplete(t *testing.T, r result, resource, when string) {
	t.Helper()
	if r.code != 1 || !strings.Contains(r.output, "list "+resource) {
		t.Errorf("%s: got exit code %d, want 1 and the name %s:\n%.2000s", when, r.code, resource, r.output)
	}
	if claim := regexp.MustCompile(`no fault|0 faults|accepts 0 of 0`).FindString(r.output); claim != "" {
		t.Errorf("%s: the command says %q, want no verdict", when, claim)
	}
}

// Each page of each list fails in turn.
func TestNoCommandSucceedsAfterAFailedPage(t *testing.T) {
	t.Parallel()
	server, _ := newCluster(t, 600)
	for _, args := range append([]string{"explain node worker-0.north.cloud.example", "get devices", "get vmis -A"}, commands...) {
		server.ResetRequests()
		succeeds(t, server, args)
		lists := slices.DeleteFunc(server.Requests(), func(r kubetest.Request) bool { return r.Verb != "list" })

		earlier := map[string]int{}
		for _, r := range lists {
			server.Inject(kubetest.Fault{Verb: "list", Resource: r.Resource, Skip: earlier[r.Resource], Status: http.StatusGone})
			earlier[r.Resource]++
			wantIncomplete(t, weft(t, server, args), r.Resource, fmt.Sprintf("weft %s, page %d of %s", args, earlier[r.Resource], r.Resource))
			server.Heal()
		}
	}
}

func TestDoctorAfterEachKindOfFailure(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fault  kubetest.Fault
		flags  string
		passes bool
	}{
		"timeout":        {fault: kubetest.Fault{Hang: true}, flags: "--timeout=5s"},
		"throttled":      {fault: kubetest.Fault{Status: http.StatusTooManyRequests, RetryAfter: 100}, flags: "--timeout=60s"},
		"broken API":     {fault: kubetest.Fault{Status: http.StatusInternalServerError}, flags: "--timeout=1h"},
		"truncated":      {fault: kubetest.Fault{Truncate: true}},
		"throttled once": {fault: kubetest.Fault{Status: http.StatusTooManyRequests, Times: 1}, passes: true},
		"no permission":  {fault: kubetest.Fault{Status: http.StatusForbidden}, passes: true},
		"no CRD":         {fault: kubetest.Fault{Status: http.StatusNotFound, Plain: true}, passes: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, _ := newCluster(t, 30)
			c.fault.Resource = "ipamclaims"
			server.Inject(c.fault)

			if args := "doctor --cluster " + c.flags; c.passes {
				succeeds(t, server, args)
			} else {
				wantIncomplete(t, weft(t, server, args), c.fault.Resource, name)
			}
		})
	}
}

func TestDoctorIgnoresAPodThatEndsBetweenItsLists(t *testing.T) {
	server, c := newCluster(t, 30)
	server.Inject(kubetest.Fault{Resource: "addressleases", Before: func() {
		server.Delete("pods", "team-0", c.Pod(0).Name)
		server.Delete("addressleases", "", lease.Name("", netip.MustParseAddr("10.64.0.10")))
	}})

	if got := succeeds(t, server, "doctor --cluster").output; strings.Contains(got, "10.64.0.10") {
		t.Errorf("got a warning about the pod's address, want none:\n%s", got)
	}
}
