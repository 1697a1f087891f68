// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"flag"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
)

var leasesPerNode = flag.Int("leases", 10, "BenchmarkIPAMReconnect: the number of leases per node")

// gate refuses connections while it is shut.
type gate struct {
	next http.RoundTripper
	shut *atomic.Bool
}

func (g gate) RoundTrip(req *http.Request) (*http.Response, error) {
	if g.shut.Load() {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	return g.next.RoundTrip(req)
}

// isAPIServer reports whether a directory in /proc is that of an API server. The process's name does not tell,
// because Kubernetes built from source is one program, whose first argument names the component.
func isAPIServer(process string) bool {
	line, _ := os.ReadFile(filepath.Join(process, "cmdline")) // the process may have ended
	program, arguments, _ := strings.Cut(string(line), "\x00")
	return filepath.Base(program) == lab.APIServer || strings.HasPrefix(arguments, lab.APIServer+"\x00")
}

// serverCPU returns the API server's CPU time in seconds. Its own metrics lack that in the lab.
func serverCPU(b *testing.B) float64 {
	b.Helper()
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, path := range stats {
		text, _ := os.ReadFile(path) // other processes may end
		_, after, found := strings.Cut(string(text), ") ")
		if fields := strings.Fields(after); found && fields[1] == strconv.Itoa(lab.Cluster(b).PID()) && isAPIServer(filepath.Dir(path)) {
			user, _ := strconv.ParseFloat(fields[11], 64)
			system, _ := strconv.ParseFloat(fields[12], 64)
			return (user + system) / 100
		}
	}
	b.Fatal("the control plane has no kube-apiserver process")
	return 0
}

// operatorHeap starts an operator, and returns the size of its live heap in KiB.
func (r *ipamRig) operatorHeap() float64 {
	o := operate(r.t, "--enable-ipam", "--leader-election=false", "--pprof")
	defer o.end(syscall.SIGTERM)
	o.ready()
	profile, err := o.get("/debug/pprof/heap?gc=1&debug=1")
	r.must(err)
	_, after, _ := strings.Cut(profile, "# HeapAlloc = ")
	value, _, _ := strings.Cut(after, "\n")
	size, err := strconv.ParseFloat(value, 64)
	r.must(err)
	return size / 1024
}

// BenchmarkIPAMReconnect restarts the API server under all watches of the agents. It reports the server's CPU
// time for their return, without what it uses for its own start and when idle, and the operator's memory per
// lease. Each node has one connection, whose TLS handshake is included.
func BenchmarkIPAMReconnect(b *testing.B) {
	const step, least = 10 * time.Second, 4 // steps, which outlast the longest pause of a watch
	r := newIPAMRig(b)
	cp := lab.Cluster(b)
	n := *allocators
	serverCPU(b) // fail early
	empty := r.operatorHeap()
	uses := make([][]lease.Use, n)
	everyNode(n, func(i int) { uses[i] = r.leaseTo(i, *leasesPerNode) })
	perLease := (r.operatorHeap() - empty) / float64(n**leasesPerNode)

	var shut atomic.Bool
	r.prepareWatches(n)
	everyNode(n, func(i int) {
		conn := r.agentConfig(nodeName(i))
		tlsConfig, err := rest.TLSConfigFor(conn)
		r.must(err)
		conn.TLSClientConfig = rest.TLSClientConfig{}
		conn.Transport = &http.Transport{TLSClientConfig: tlsConfig, ForceAttemptHTTP2: true, MaxConnsPerHost: 1}
		conn.Wrap(func(next http.RoundTripper) http.RoundTripper { return gate{next, &shut} })
		r.runAllocator(nodeName(i), conn, uses[i])
		r.runWatches(nodeName(i), conn)
	})
	spent := func(d time.Duration) float64 {
		before := serverCPU(b)
		pause(b, d)
		return serverCPU(b) - before
	}
	for b.Loop() {
		pause(b, 5*time.Second)
		shut.Store(true)
		r.must(cp.End(b.Context(), lab.APIServer, syscall.SIGKILL))
		r.must(cp.Start(lab.APIServer))
		r.must(cp.Ready(b.Context()))
		inTime(b, "the server's cache", func() error { return r.count(nodeName(0), *leasesPerNode) })
		pause(b, 5*time.Second)
		idle := spent(step)
		r.requests.Store(0)
		shut.Store(false)
		var total float64
		for i, busy := 0, true; i < least || busy; i++ {
			if i == 30 {
				b.Fatalf("the watches still send requests after %d", r.requests.Load())
			}
			before := r.requests.Load()
			total += spent(step) - idle
			busy = r.requests.Load() > before
		}
		b.ReportMetric(total, "server-cpu-s")
		b.ReportMetric(float64(r.requests.Load())/float64(n), "requests/node")
	}
	b.ReportMetric(perLease, "operator-KiB/lease")
}
