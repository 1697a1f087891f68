// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package podstatus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/planner/report"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/binaries"
)

// node is the real weft-cni with recording delegates, the real observer, and a planner
// socket whose reports go to the reconciler; the cluster behind it is the fake.
type node struct {
	*Reconciler
	*cluster
	*recordwatch.Observer
	t       *testing.T
	dir     string
	bin     string
	path    string
	conf    map[string]any
	mu      sync.Mutex
	reports []protocol.ReportRequest
	times   []recordwatch.Timing
}

const networksKey = "k8s.v1.cni.cncf.io/networks"

func newNode(t *testing.T) *node {
	t.Helper()
	weft := binaries.Weft(t, "weft-cni")
	dir := t.TempDir()
	n := &node{t: t, dir: dir, cluster: newCluster(), bin: filepath.Join(weft, "weft-cni"), path: binaries.Delegate(t, "pa", "pb")}
	n.conf = map[string]any{
		"cniVersion": "1.0.0", "name": "m", "type": "weft-cni", "agentSocket": n.in("agent.sock"), "stateDir": n.in("state"),
		"cniDir": n.in("multus"), "binDir": n.in("nobin"), "confDir": n.in("conf"), "deviceInfoDir": n.in("devinfo"),
		"capabilities": map[string]bool{"io.kubernetes.cri.pod-annotations": true},
		"delegates":    []any{map[string]any{"type": "pa", "name": "defnet", "cniVersion": "1.0.0", "result": result("10.0.0.2/24")}},
	}
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	n.Observer = recordwatch.New(n.in("state"), log)
	n.Timings(func(x recordwatch.Timing) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.times = append(n.times, x)
	})
	n.Reconciler = New(Options{StatusTimeout: 20 * time.Second, DeviceInfoDir: n.in("devinfo")}, n.Observer, n.cluster, log)
	n.notify = n.Pod
	n.write("netns", "")
	n.start(n.Observer.Run)
	n.start(n.Reconciler.Run)
	n.listen()
	return n
}

func (n *node) in(name string) string { return filepath.Join(n.dir, name) }

func (n *node) write(name, text string) {
	n.t.Helper()
	if err := os.MkdirAll(filepath.Dir(n.in(name)), 0o755); err != nil {
		n.t.Fatal(err)
	}
	if err := os.WriteFile(n.in(name), []byte(text), 0o644); err != nil {
		n.t.Fatal(err)
	}
}

// start runs a component until the test's end.
func (n *node) start(run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background()) // t.Context ends before cleanups
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	n.t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			n.t.Error(err)
		}
	})
}

// listen serves the planner socket.
func (n *node) listen() {
	l, err := net.Listen("unix", n.in("agent.sock"))
	if err != nil {
		n.t.Fatal(err)
	}
	var group sync.WaitGroup
	group.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			group.Go(func() {
				defer c.Close()
				_ = protocol.Serve(c, c, n.answer)
			})
		}
	})
	n.t.Cleanup(func() { _ = l.Close(); group.Wait() })
}

func (n *node) answer(req protocol.Request) protocol.Response {
	open := func(*netconf.Conf) (planner.Source, error) { return source{n}, nil }
	return planner.Handle(context.Background(), req, open, func(ctx context.Context, req protocol.ReportRequest, _ planner.Open) protocol.Response {
		n.mu.Lock()
		n.reports = append(n.reports, req)
		n.mu.Unlock()
		return n.Report(ctx, req)
	})
}

// source plans for pods that ask for the network neta, whose device is vf1.
type source struct{ *node }

func (s source) Pod(_ context.Context, namespace, name string) (*plan.Pod, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	p, ok := s.cache[name]
	if !ok {
		return nil, cnierr.New(cnierr.TryLater, "pod "+namespace+"/"+name, "", "is not known")
	}
	return &plan.Pod{Namespace: namespace, Name: name, UID: p.uid, Annotations: map[string]string{networksKey: "neta"}}, nil
}

func (s source) NAD(_ context.Context, ref plan.NADRef) (plan.NAD, error) {
	conf := map[string]any{
		"type": "pb", "cniVersion": "1.0.0", "result": result("10.1.0.2/24"),
		"capabilities": map[string]bool{"CNIDeviceInfoFile": true, "deviceID": true},
	}
	if _, err := os.Stat(s.in("broken")); err == nil {
		conf["fail"] = map[string]any{"ADD": map[string]any{"code": 123, "msg": "no more of these"}}
	}
	b, err := json.Marshal(conf)
	return plan.NAD{Found: ref.Name == "neta", Config: string(b), ResourceName: "ex.com/vf"}, err
}

func (s source) Devices(context.Context, *plan.Pod) (map[string][]string, error) {
	return map[string][]string{"ex.com/vf": {"vf1"}}, nil
}

func (s source) Warnings() []cnierr.Warning { return nil }

// run calls weft-cni for a pod of the cluster.
func (n *node) run(verb, name string, annotations map[string]string) (stdout string, ok bool) {
	n.t.Helper()
	conf := maps.Clone(n.conf)
	conf["runtimeConfig"] = map[string]any{"io.kubernetes.cri.pod-annotations": annotations}
	stdin, err := json.Marshal(conf)
	if err != nil {
		n.t.Fatal(err)
	}
	cmd := exec.CommandContext(n.t.Context(), n.bin)
	cmd.Env = []string{
		"CNI_COMMAND=" + verb, "CNI_CONTAINERID=c" + name, "CNI_IFNAME=eth0", "CNI_NETNS=" + n.in("netns"), "CNI_PATH=" + n.path,
		"CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=" + name + ";K8S_POD_INFRA_CONTAINER_ID=c" + name + ";K8S_POD_UID=uid-" + name,
	}
	cmd.Stdin = bytes.NewReader(stdin)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	err = cmd.Run()
	if _, exit := errors.AsType[*exec.ExitError](err); err != nil && !exit {
		n.t.Error(err)
	}
	if stderr.Len() > 0 {
		n.t.Logf("%s %s: %s", verb, name, stderr.String())
	}
	return out.String(), err == nil
}

func result(address string) map[string]any {
	return map[string]any{
		"cniVersion": "1.0.0",
		"interfaces": []any{map[string]any{"name": "${CNI_IFNAME}", "mac": "02:00:00:00:00:01", "sandbox": "${CNI_NETNS}"}},
		"ips":        []any{map[string]any{"address": address, "interface": 0}},
	}
}

var asks = map[string]string{networksKey: "neta"}

// With the real weft-cni, one write sets the status before ADD returns, and it matches the report. The
// DEL is observed and timed.
func TestRealAdd(t *testing.T) {
	n := newNode(t)
	n.write("devinfo/dp/ex.com-vf-vf1-device.json", `{"type":"pci","version":"1.1.0","pci":{"pci-address":"0000:00:01.1"}}`)
	n.set("a", func(p *pod) { *p = pod{uid: "uid-a", annotation: "[" + foreignText + "]"} })

	out, ok := n.run("ADD", "a", asks)
	require.True(t, ok, out)
	annotation := n.annotation("a")
	assert.Equal(t, 1, n.written(), "writes")
	assert.Equal(t, []any{
		map[string]any{"name": "defnet", "interface": "eth0", "ips": []any{"10.0.0.2"}, "mac": "02:00:00:00:00:01", "default": true},
		map[string]any{
			"name": "default/neta", "interface": "net1", "ips": []any{"10.1.0.2"}, "mac": "02:00:00:00:00:01",
			"device-info": map[string]any{"type": "pci", "version": "1.1.0", "pci": map[string]any{"pci-address": "0000:00:01.1"}},
		},
		foreign,
	}, parsed(t, annotation))
	// The record and the report agree.
	status, err := report.StatusOf(n.reports[0].Attachments)
	require.NoError(t, err)
	assert.Len(t, n.reports, 1)
	assert.True(t, status.In(annotation), annotation)
	eventually.True(t, "the record is finished", func() bool { return n.Counts() == recordwatch.Counts{Records: 1, Finished: 1} })
	eventually.True(t, "nothing waits", func() bool { pending, _ := n.Lag(); return pending == 0 })

	out, ok = n.run("ADD", "a", asks) // repeated
	assert.True(t, ok, out)
	assert.Equal(t, 1, n.written())
	assert.Equal(t, 1, n.asked)
	assert.Equal(t, annotation, n.annotation("a"))

	out, ok = n.run("DEL", "a", asks)
	assert.True(t, ok, out)
	eventually.True(t, "the record is gone", func() bool { return n.Counts() == recordwatch.Counts{} })

	var timed []string
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, x := range n.times {
		timed = append(timed, fmt.Sprintf("%s %s %v", x.Verb, x.Plugin, x.Failed))
		assert.Positive(t, x.Duration)
	}
	assert.Equal(t, []string{"ADD pa false", "ADD pb false", "ADD  false", "DEL pb false", "DEL pa false", "DEL  false"}, timed)
	assert.Equal(t, 1, n.written(), "writes")
}

// A pod that weft-cni plans without the agent gets its status asynchronously.
func TestRealPlainPod(t *testing.T) {
	n := newNode(t)
	n.pod("a")
	if out, ok := n.run("ADD", "a", map[string]string{"x": "y"}); !ok {
		t.Fatal(out)
	}
	eventually.True(t, "its status is written", func() bool { return n.written() == 1 })
	if d := cmp.Diff([]any{map[string]any{
		"name": "defnet", "interface": "eth0", "ips": []any{"10.0.0.2"}, "mac": "02:00:00:00:00:01", "default": true,
	}}, parsed(t, n.annotation("a"))); d != "" || len(n.reports) != 0 {
		t.Error(d, n.reports)
	}
	if out, ok := n.run("DEL", "a", nil); !ok {
		t.Error(out)
	}
}

// A failed ADD emits an event and writes no status.
func TestRealFailure(t *testing.T) {
	n := newNode(t)
	n.pod("a")
	n.write("broken", "")
	out, ok := n.run("ADD", "a", asks)
	assert.False(t, ok)
	assert.Contains(t, out, "no more of these")
	eventually.True(t, "the record is gone", func() bool { return n.Counts() == recordwatch.Counts{} })
	require.Len(t, n.events, 1)
	assert.Equal(t, planner.ReasonFailed, n.events[0].Reason)
	assert.Contains(t, n.events[0].Message, "no more of these")
	assert.Zero(t, n.asked)
	n.mu.Lock()
	defer n.mu.Unlock()
	assert.True(t, slices.ContainsFunc(n.times, func(x recordwatch.Timing) bool { return x.Verb == "ADD" && x.Plugin == "pb" && x.Failed }), "timed %+v", n.times)
}

// Concurrent ADDs against a slow, throttling API server are each written once.
func TestRealBurst(t *testing.T) {
	n := newNode(t)
	const pods = 8
	n.slow = 20 * time.Millisecond
	refusals := map[string]bool{}
	n.fault = func(name string) error { // called with the lock
		if first := !refusals[name]; first {
			refusals[name] = true
			return tooMany{}
		}
		return nil
	}

	var group sync.WaitGroup
	for i := range pods {
		name := fmt.Sprint("p", i)
		n.pod(name)
		group.Go(func() {
			if out, ok := n.run("ADD", name, asks); !ok {
				t.Error(out)
			}
		})
	}
	group.Wait()

	eventually.True(t, "all are finished", func() bool { return n.Counts().Finished == pods })
	eventually.True(t, "nothing waits", func() bool { pending, _ := n.Lag(); return pending == 0 })
	if n.written() != pods {
		t.Errorf("wrote to %v", n.cluster.writes)
	}
	for i := range pods {
		if all := parsed(t, n.annotation(fmt.Sprint("p", i))); len(all) != 2 {
			t.Errorf("pod %d has %v", i, all)
		}
	}
}

// The value comes from the record, and not from the annotation, which the pod's owner can write.
func TestDeviceInfoOutlastsItsFiles(t *testing.T) {
	const address = "0000:00:01.1"
	n := newNode(t)
	n.write("devinfo/dp/ex.com-vf-vf1-device.json", `{"type":"pci","version":"1.1.0","pci":{"pci-address":"`+address+`"}}`)
	n.set("a", func(p *pod) { *p = pod{uid: "uid-a"} })
	if out, ok := n.run("ADD", "a", asks); !ok {
		t.Fatal(out)
	}
	if err := os.RemoveAll(n.in("devinfo")); err != nil {
		t.Fatal(err)
	}
	n.set("a", func(p *pod) { p.annotation = strings.Replace(p.annotation, address, "forged", 1) })
	eventually.True(t, "the edit is undone", func() bool { return !strings.Contains(n.annotation("a"), "forged") })
	if got := n.annotation("a"); !strings.Contains(got, address) {
		t.Errorf("network-status is %s, want device-info with %s", got, address)
	}
}
