// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/vm/libvirttest"
	"github.com/weftnet/weft/internal/vm/source"
	"github.com/weftnet/weft/vmistatus"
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

// rig is a fake API server with n VMIs. Their libvirts run in a child process, so that measurements
// exclude them.
type rig struct {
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

func newRig(tb testing.TB, n int) *rig {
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
	f := &rig{api: kubetest.New(tb), dir: dir, n: n}
	for i := range n {
		f.applyVMI(i, "bridge", "")
	}
	return f
}

// applyVMI creates or replaces VMI i with the given binding and status.interfaces, which may be empty.
func (f *rig) applyVMI(i int, binding, interfaces string) {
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
func (f *rig) start(tb testing.TB, mode Mode, changes ...func(*Reporter)) (r *Reporter, stop func()) {
	tb.Helper()
	api, err := client.New(&rest.Config{Host: f.api.URL()})
	if err != nil {
		tb.Fatal(err)
	}
	r = New(Config{
		Node: "here", API: api, Mode: mode, Cache: podcache.New(tb.TempDir()),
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

// readSince waits until every guest agent has replied after at and the queue is empty.
func (f *rig) readSince(tb testing.TB, r *Reporter, at time.Time) {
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

// settled waits until every VMI's status, or its report, has the guest's address.
func (f *rig) settled(tb testing.TB, r *Reporter) {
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

func (f *rig) pokeAll(r *Reporter) {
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

func (f *rig) writes() int {
	return f.api.Count("patch", "") + f.api.Count("create", "") + f.api.Count("update", "") + f.api.Count("delete", "")
}

// Neither polling nor an agent restart causes a write. BenchmarkSteady500 checks a full node.
func TestIdleVMsCauseNoWrites(t *testing.T) {
	for _, mode := range []Mode{Publish, Report} {
		t.Run(string(mode), func(t *testing.T) {
			f := newRig(t, 25)
			r, stop := f.start(t, mode)
			defer func() { stop() }()
			f.settled(t, r)
			stop()

			f.api.ResetRequests()
			r, stop = f.start(t, mode)
			f.readSince(t, r, time.Time{})
			f.settled(t, r)
			for range 2 {
				now := time.Now()
				f.pokeAll(r)
				f.readSince(t, r, now)
			}
			if n := f.writes(); n != 0 {
				t.Errorf("%d writes", n)
			}
		})
	}
}

// A hung libvirt delays no other VM, and its own VMI keeps its status.
func TestStuckMachine(t *testing.T) {
	f := newRig(t, 3)
	var asked atomic.Int32
	f.applyVMI(1, "bridge", `[{name: default, ipAddress: 10.7.7.7, ipAddresses: [10.7.7.7]}]`)
	r, stop := f.start(t, Publish, func(r *Reporter) {
		usual := r.dial
		r.dial = func(pod string) func(context.Context) (net.Conn, error) {
			if pod != vmName(1) {
				return usual(pod)
			}
			return func(context.Context) (net.Conn, error) {
				asked.Add(1)
				here, there := net.Pipe()
				t.Cleanup(func() { there.Close() })
				return here, nil
			}
		}
	})

	written := func(i int) string {
		vmi := r.get("ns/" + vmName(i))
		if vmi == nil || len(vmi.Status.Interfaces) != 1 {
			return ""
		}
		return vmi.Status.Interfaces[0].IP
	}
	eventually.True(t, "the others are written", func() bool {
		return asked.Load() > 0 && written(0) == "10.0.0.5" && written(2) == "10.0.0.5"
	})

	now := time.Now()
	f.pokeAll(r)
	eventually.True(t, "the others are read again", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.vms["ns/"+vmName(0)].snapshot.GuestAt.After(now) && r.vms["ns/"+vmName(2)].snapshot.GuestAt.After(now)
	})
	if got := written(1); got != "10.7.7.7" {
		t.Errorf("the hung VM has %q, want its previous address", got)
	}
	if all := r.VMIs(); len(all) != 3 || all[1].Fault != "waiting for the first reply from libvirt" {
		t.Errorf("got the VMIs %+v, want three, with the second waiting for libvirt", all)
	}
	stop() // must not block on the hung connection
}

// While only the guest agent hangs, domain changes are written and guest data is kept.
func TestStuckAgent(t *testing.T) {
	f := newRig(t, 2)
	f.applyVMI(1, "bridge", `[{name: default, mac: "02:00:00:00:00:01", ipAddress: 10.7.7.7, ipAddresses: [10.7.7.7],
  interfaceName: ens3, infoSource: "domain, guest-agent", queueCount: 1, linkState: up}]`)
	libvirt := libvirttest.New("ns_" + vmName(1))
	libvirt.Mute = true
	libvirt.XML = strings.Replace(libvirt.XML, "<alias", "<link state='down'/><alias", 1)
	defer libvirt.Drop()

	r, stop := f.start(t, Publish, func(r *Reporter) {
		usual := r.dial
		r.dial = func(pod string) func(context.Context) (net.Conn, error) {
			if pod != vmName(1) {
				return usual(pod)
			}
			return func(context.Context) (net.Conn, error) { return libvirt.Dial(), nil }
		}
	})
	defer stop()

	eventually.True(t, "the change of the domain is written", func() bool {
		vmi, other := r.get("ns/"+vmName(1)), r.get("ns/"+vmName(0))
		return vmi != nil && other != nil && len(other.Status.Interfaces) == 1 && vmi.Status.Interfaces[0].LinkState == "down"
	})
	want := []vmistatus.Interface{{
		Name: "default", MAC: "02:00:00:00:00:01", IP: "10.7.7.7", IPs: []string{"10.7.7.7"}, InterfaceName: "ens3",
		InfoSource: "domain, guest-agent", QueueCount: 1, LinkState: "down",
	}}
	if d := cmp.Diff(want, r.get("ns/"+vmName(1)).Status.Interfaces); d != "" {
		t.Error("status (-want +got):\n", d)
	}
	if all := r.VMIs(); len(all) != 2 || all[1].Fault != "" || all[1].State != "running" {
		t.Errorf("got the VMIs %+v, want two, with the second running without a fault", all)
	}
}

// A VMI is watched as soon as its pod appears, and forgotten when it is deleted.
func TestPodComesLater(t *testing.T) {
	f := newRig(t, 1)
	f.noPods.Store(true)
	r, stop := f.start(t, Publish)
	defer stop()
	expected := func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.byPod)
	}
	eventually.True(t, "the pod is expected", func() bool { return expected() == 1 })
	if all := r.VMIs(); len(all) != 1 || !strings.Contains(all[0].Fault, "no running launcher pod") {
		t.Errorf("got the VMIs %+v, want one that lacks a running launcher pod", all)
	}
	f.noPods.Store(false)
	r.PodChanged(vmName(0))
	f.settled(t, r)
	f.noPods.Store(true)
	r.PodChanged(vmName(0))
	eventually.True(t, "the watcher to stop", func() bool {
		_, _, all := r.Counts()
		return all == 0 && expected() == 1
	})
	f.api.Delete("virtualmachineinstances", "ns", vmName(0))
	eventually.True(t, "the VMI to be forgotten", func() bool { return len(r.VMIs()) == 0 && expected() == 0 })
}

// Removing the CRD stops all watchers, and reinstalling it restarts them.
func TestCRDRemoved(t *testing.T) {
	f := newRig(t, 1)
	r, stop := f.start(t, Publish, func(r *Reporter) { r.vmis.Timing.Poll = 10 * time.Millisecond })
	defer stop()
	f.settled(t, r)
	f.api.Inject(kubetest.Fault{Verb: "list", Resource: "virtualmachineinstances", Status: http.StatusNotFound})
	f.api.Inject(kubetest.Fault{Verb: "watch", Resource: "virtualmachineinstances", Status: http.StatusNotFound})
	f.api.Compact()
	eventually.True(t, "nothing is watched", func() bool {
		_, _, all := r.Counts()
		return all == 0 && len(r.VMIs()) == 0
	})
	f.api.Heal()
	f.settled(t, r)
}

// The patch applies to lists that do not round-trip through Go types, and preserves unknown fields.
func TestPatchOfAnyList(t *testing.T) {
	for name, c := range map[string]struct{ before, newer string }{
		"a newer field": {`[{name: default, ipAddress: 10.9.9.9, ipAddresses: [10.9.9.9], newerField: x}]`, "x"},
		"empty":         {`[]`, ""},
		"a zero":        {`[{name: default, ipAddress: 10.9.9.9, ipAddresses: [10.9.9.9], queueCount: 0}]`, ""},
		"null":          {`null`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newRig(t, 1)
			f.applyVMI(0, "bridge", c.before)
			r, stop := f.start(t, Publish)
			defer stop()
			eventually.True(t, "the guest's address is written", func() bool {
				vmi := r.get("ns/" + vmName(0))
				return vmi != nil && len(vmi.Status.Interfaces) == 1 && vmi.Status.Interfaces[0].IP == "10.0.0.5"
			})
			status, _ := f.api.Object("virtualmachineinstances", "ns", vmName(0))["status"].(map[string]any)
			list, _ := status["interfaces"].([]any)
			entry, _ := list[0].(map[string]any)
			if newer, _ := entry["newerField"].(string); newer != c.newer {
				t.Errorf("%v: the newer field is %q, want %q", entry, newer, c.newer)
			}
		})
	}
}

// Observe mode counts differences and writes nothing.
func TestObserve(t *testing.T) {
	f := newRig(t, 3)
	r, stop := f.start(t, Observe, noDelay)
	defer stop()
	f.readSince(t, r, time.Time{})
	eventually.True(t, "all differ", func() bool {
		differ, _, all := r.Counts()
		return differ == 3 && all == 3
	})
	if n := f.writes() + f.events.count("\n"); n != 0 {
		t.Errorf("%d writes and events", n)
	}
	for _, vm := range r.VMIs() {
		require.Len(t, vm.Interfaces, 1)
		assert.Equal(t, "eth0", vm.Interfaces[0].InterfaceName)
		assert.NotEmpty(t, vm.Differs)
		assert.Empty(t, vm.Fault)
	}
	if _, err := r.Record(t.Context(), "ns", "vm1"); err != nil {
		t.Error(err)
	}
	if _, err := r.Record(t.Context(), "ns", "none"); err == nil {
		t.Error("Record succeeded for an unknown VMI")
	}
}

func TestAnAddressInKubeVirtsStatusCausesAPoll(t *testing.T) {
	t.Setenv(trunkVariable, "1")
	f := newRig(t, 1)
	r, stop := f.start(t, Report, func(r *Reporter) {
		r.cfg.Times.Fast = time.Hour
		r.cfg.Times.Slow = time.Hour
	})
	defer stop()
	f.readSince(t, r, time.Time{})
	before := time.Now()
	f.applyVMI(0, "bridge", "[{name: default, ipAddresses: [10.0.0.5]}]")
	f.readSince(t, r, before)
}

// BenchmarkSteady500 polls 500 idle VMs, each with a trunk NIC. It reports CPU use at the default poll interval, memory
// per VM and API writes. TestEveryNICsFirstAddressIsPolledFor in package source shows that such VMs reach that interval.
// Use -benchtime 100ms and -count for more samples, because the watchers allow only a few polls in a row.
func BenchmarkSteady500(b *testing.B) {
	const n = 500
	const slow = 2 * time.Minute
	b.Setenv(trunkVariable, "1")
	idle := func(r *Reporter) { r.cfg.Times.Fast = slow } // the first minutes, with their faster polls, are over
	f := newRig(b, n)
	r, stop := f.start(b, Report, idle)
	f.readSince(b, r, time.Time{})
	f.settled(b, r)
	stop()
	f.api.ResetRequests()
	before := heap()
	r, stop = f.start(b, Report, idle)
	defer func() { stop() }()
	f.readSince(b, r, time.Time{})
	f.settled(b, r)
	kept := (heap() - before) / n
	used := cpu(b)
	looks := 0
	for b.Loop() {
		now := time.Now()
		f.pokeAll(r)
		f.readSince(b, r, now)
		looks++
	}
	each := (cpu(b) - used) / time.Duration(looks)
	if n := f.writes(); n != 0 {
		b.Errorf("%d writes for idle VMs", n)
	}
	b.ReportMetric(float64(each.Microseconds())/n, "cpu-us/machine")
	b.ReportMetric(100*each.Seconds()/slow.Seconds(), "%core")
	b.ReportMetric(float64(kept), "B/machine")
	b.ReportMetric(float64(f.writes()), "writes")
}

func cpu(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
