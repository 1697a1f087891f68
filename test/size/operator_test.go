// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package size

import (
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/logs/logstest"
	"github.com/weftnet/weft/test/binaries"
	"github.com/weftnet/weft/test/realistic"
)

// newCluster returns a server with a cluster in which Weft is installed.
func newCluster(t testing.TB, pods int) (*kubetest.Server, realistic.Cluster) {
	t.Helper()
	server := kubetest.New(t)
	c := realistic.Cluster{Pods: pods, Network: "default/data"}
	server.Withhold("ciliumnodes", true)
	server.Apply(c.NAD())
	server.Apply(`
{kind: ConfigMap, metadata: {namespace: kube-system, name: weft-node-addresses}}
---
{kind: Secret, metadata: {namespace: kube-system, name: weft-operator-webhook}}
---
{kind: Deployment, metadata: {namespace: kube-system, name: weft-operator}, status: {readyReplicas: 2, availableReplicas: 2},
 spec: {replicas: 2, template: {spec: {containers: [{args: [--enable-ipam, --enable-services, --enable-placement]}]}}}}`)
	c.Fill(server)
	return server, c
}

// BenchmarkOperator reports the peak memory of an operator with every feature, through its start and a second list.
func BenchmarkOperator(b *testing.B) {
	for _, pods := range []int{30_000, 100_000, 150_000} {
		for _, streamed := range []bool{true, false} {
			b.Run(fmt.Sprintf("pods=%d/streamed=%t", pods, streamed), func(b *testing.B) {
				for b.Loop() {
					group := realistic.NewCgroup(b)
					peak, cpu := runOperator(b, pods, streamed, group.Add)
					b.ReportMetric(peak, "MiB-peak")
					b.ReportMetric(group.PeakMiB(), "MiB-cgroup")
					b.ReportMetric(cpu.Seconds(), "s-CPU")
				}
			})
		}
	}
}

// Decoded at once, these pods would exceed the chart's limit.
func TestOperatorListsPodsPageByPage(t *testing.T) {
	t.Parallel()
	const pods, limit = 6000, 128
	if peak, _ := runOperator(t, pods, false, func(*exec.Cmd) {}); peak > limit {
		t.Errorf("the operator took %.0f MiB, want at most %d", peak, limit)
	}
}

// runOperator runs an operator while pods are replaced. It has the chart's GOMEMLIMIT.
func runOperator(t testing.TB, pods int, streamed bool, prepare func(*exec.Cmd)) (peakMiB float64, cpu time.Duration) {
	t.Helper()
	server, c := newCluster(t, pods)
	server.StreamLists(streamed)
	operator := exec.Command(filepath.Join(binaries.Weft(t, "weft-operator"), "weft-operator"),
		"--kubeconfig="+server.Kubeconfig(nil), "--leader-election=false", "--metrics-address=", "--webhook-address="+freeAddress(t),
		"--enable-services", "--enable-ipam", "--enable-network-driver", "--enable-placement", "--webhook")
	operator.Env = []string{"GOMEMLIMIT=460MiB"}
	prepare(operator)
	log := &logstest.Buffer{}
	operator.Stderr = log
	if err := operator.Start(); err != nil {
		t.Fatal(err)
	}
	defer operator.Process.Kill()
	peak := realistic.WatchMemory(operator.Process.Pid)
	defer c.KeepChurning(server)()

	awaitEndpoints(t, server, log, c.Attached())

	// The operator learns of the new pods, leases and Service only from second lists.
	server.Compact()
	c.Grow(server)
	awaitEndpoints(t, server, log, c.Attached())

	operator.Process.Kill()
	operator.Wait()
	return peak(), operator.ProcessState.UserTime() + operator.ProcessState.SystemTime()
}

func freeAddress(t testing.TB) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return listener.Addr().String()
}

// awaitEndpoints waits until the operator has published a number of different addresses.
func awaitEndpoints(t testing.TB, server *kubetest.Server, log *logstest.Buffer, want int) {
	t.Helper()
	published := map[string]bool{}
	seen := 0
	eventually.Within(t, 15*time.Minute, "the endpoints", func() error {
		for _, r := range server.Requests()[seen:] {
			seen++
			var slice discoveryv1.EndpointSlice
			if r.Resource != "endpointslices" || json.Unmarshal([]byte(r.Body), &slice) != nil {
				continue
			}
			for _, e := range slice.Endpoints {
				published[e.Addresses[0]] = true
			}
		}
		if len(published) != want {
			return fmt.Errorf("got %d addresses, want %d; the log begins:\n%.3000s", len(published), want, log)
		}
		return nil
	})
}
