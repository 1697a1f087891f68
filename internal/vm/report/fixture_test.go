// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus/podcache"
)

// libvirtsVariable, set to "DIR COUNT", makes the test binary serve fake libvirts instead of running
// tests.
const libvirtsVariable = "WEFT_TEST_LIBVIRTS"

// trunkVariable gives each VM of those libvirts a second NIC that never gets an address.
const trunkVariable = "WEFT_TEST_TRUNK"

func TestMain(m *testing.M) {
	if text := os.Getenv(libvirtsVariable); text != "" {
		if err := serveLibvirts(text); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	goleak.VerifyTestMain(inNamespaces{m})
}

// inNamespaces lets tests create network namespaces.
type inNamespaces struct{ *testing.M }

func (m inNamespaces) Run() int { return kerneltest.MountMain(m.M) }

func vmName(i int) string { return fmt.Sprint("vm", i) }

// serveLibvirts serves one socket per VM until stdin is closed.
func serveLibvirts(text string) error {
	dir, number, _ := strings.Cut(text, " ")
	n, err := strconv.Atoi(number)
	if err != nil {
		return err
	}

	for i := range n {
		name := "ns_" + vmName(i)
		libvirt := libvirttest.New(name)
		// Pad the XML to the size of a real launcher's.
		libvirt.XML = strings.Replace(libvirt.XML, "<devices>", "<metadata>"+strings.Repeat("<kubevirt/>", 800)+"</metadata><devices>", 1)
		if os.Getenv(trunkVariable) != "" {
			libvirt.AddNIC("fe80::2")
		}

		l, err := net.Listen("unix", filepath.Join(dir, vmName(i)))
		if err != nil {
			return err
		}
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go libvirt.Serve(c)
			}
		}()
	}

	fmt.Println("ready")
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// fixture is a fake API server with n VMIs. Their libvirts run in a child process, so that measurements
// exclude them.
type fixture struct {
	api    *kubetest.Server
	dir    string
	n      int
	noPods atomic.Bool // hides all pods from the Reporter

	log, events lines
}

// lines collects output from several goroutines.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lines) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

func newFixture(tb testing.TB, n int) *fixture {
	tb.Helper()
	dir, err := os.MkdirTemp("", "weft") //nolint:usetesting // a socket's path is short
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { os.RemoveAll(dir) })

	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %d", libvirtsVariable, dir, n))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		tb.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		tb.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			tb.Error(err)
		}
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		tb.Fatalf("libvirt states are %q, %v", line, err)
	}

	f := &fixture{api: kubetest.New(tb), dir: dir, n: n}
	for i := range n {
		f.applyVMI(i, "bridge", "")
	}
	return f
}

// applyVMI creates or replaces VMI i with the given binding and status.interfaces, which may be empty.
func (f *fixture) applyVMI(i int, binding, interfaces string) {
	if interfaces != "" {
		interfaces = ", interfaces: " + interfaces
	}
	f.api.Apply(fmt.Sprintf(`
apiVersion: kubevirt.io/v1
kind: VirtualMachineInstance
metadata: {namespace: ns, name: %[1]s, uid: uid-%[1]s, labels: {kubevirt.io/nodeName: here}}
spec:
  domain: {devices: {interfaces: [{name: default, %[2]s: {}}]}}
  networks: [{name: default, pod: {}}]
status: {phase: Running, activePods: {%[1]s: here}%[3]s}
`, vmName(i), binding, interfaces))
}

// start runs a reporter until stop is called.
func (f *fixture) start(tb testing.TB, mode Mode, changes ...func(*Reporter)) (r *Reporter, stop func()) {
	tb.Helper()
	api, err := client.New(&rest.Config{Host: f.api.URL()})
	if err != nil {
		tb.Fatal(err)
	}

	r = New(Config{
		Node:  "here",
		API:   api,
		Mode:  mode,
		Cache: podcache.New(tb.TempDir()),
		Pods: func(uid string) (Pod, bool) {
			return Pod{Namespace: "ns", Name: "virt-launcher-" + uid, UID: uid}, !f.noPods.Load()
		},
		Times:   source.Times{Limit: 5 * time.Minute, Agent: 5 * time.Minute}, // never time out under CPU load
		Log:     slog.New(slog.NewTextHandler(&f.log, nil)),
		Written: func(error) {},
		Event: func(about corev1.ObjectReference, _, reason, message string) {
			fmt.Fprintln(&f.events, about.UID, reason, message)
		},
	})
	r.dial = func(pod string) func(context.Context) (net.Conn, error) {
		return func(ctx context.Context) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", filepath.Join(f.dir, pod))
		}
	}
	for _, change := range changes {
		change(r)
	}

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = r.Run(ctx)
	}()
	return r, func() {
		cancel()
		<-done
	}
}

// waitReadSince waits until every guest agent has replied after at and the queue is empty.
func (f *fixture) waitReadSince(tb testing.TB, r *Reporter, at time.Time) {
	tb.Helper()
	eventually.True(tb, "every guest agent to reply", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		n := 0
		for _, vm := range r.vms {
			if vm.snapshot.GuestAt.After(at) {
				n++
			}
		}
		return n == f.n && r.queue.Len() == 0
	})
}

// waitSettled waits until every VMI's status, or its report, has the guest's address.
func (f *fixture) waitSettled(tb testing.TB, r *Reporter) {
	tb.Helper()
	want := "default=10.0.0.5"
	if os.Getenv(trunkVariable) != "" {
		want += ",data=fe80::2"
	}
	eventually.True(tb, "every address to be written", func() bool {
		for i := range f.n {
			if r.cfg.Mode == Report {
				if cachedReport(r, i).Status.Addresses != want {
					return false
				}
			} else if vmi := r.get("ns/" + vmName(i)); vmi == nil || len(vmi.Status.Interfaces) != 1 || vmi.Status.Interfaces[0].IP != "10.0.0.5" {
				return false
			}
		}
		differ, _, all := r.Counts()
		return differ == 0 && all == f.n
	})
}

// stateOf returns a copy of the state of VM i, or the zero value if the VM is not tracked.
func (r *Reporter) stateOf(i int) trackedVM {
	r.mu.Lock()
	defer r.mu.Unlock()
	vm := r.vms["ns/"+vmName(i)]
	if vm == nil {
		return trackedVM{}
	}
	state := *vm
	state.listeners = maps.Clone(vm.listeners)
	return state
}

// expectedPods counts the pods whose changes the Reporter follows.
func (r *Reporter) expectedPods() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.byPod)
}

// setWritePace replaces both write budgets of VM i.
func (r *Reporter) setWritePace(i int, pace source.Pace) {
	r.mu.Lock()
	defer r.mu.Unlock()
	vm := r.vms["ns/"+vmName(i)]
	vm.writes.pace = pace
	vm.writes.reserve = pace
}

// pokeAll makes every watcher poll now.
func (r *Reporter) pokeAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, vm := range r.vms {
		vm.watcher.Poke()
	}
}

// heap returns live heap and stack bytes. It collects repeatedly, because each collection only halves
// an oversized stack.
func heap() int64 {
	for range 6 {
		runtime.GC()
	}
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return int64(s.HeapAlloc + s.StackInuse)
}

func (f *fixture) writes() int {
	return f.api.Count("patch", "") + f.api.Count("create", "") + f.api.Count("update", "") + f.api.Count("delete", "")
}
