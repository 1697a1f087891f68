// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nri_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/nri/pkg/api"
	"github.com/containerd/nri/pkg/net/multiplex"
	"github.com/containerd/ttrpc"
	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/handover/nri"
)

func TestSandboxLifecycle(t *testing.T) {
	r := newRig(t)
	rt, _ := r.runtime()
	p := pod("s1", "/run/netns/a")
	if err := rt.RunPodSandbox(t.Context(), &api.RunPodSandboxRequest{Pod: p}); err != nil {
		t.Fatal(err)
	}
	if err := rt.StopPodSandbox(t.Context(), &api.StopPodSandboxRequest{Pod: pod("s1", "")}); err != nil {
		t.Fatal(err)
	}
	if err := rt.RemovePodSandbox(t.Context(), &api.RemovePodSandboxRequest{Pod: pod("s1", "")}); err != nil {
		t.Fatal(err)
	}
	r.until("attach p1 s1 /run/netns/a", "detach s1", "detach s1")
}

// Static pods are recognized by the kubelet's source annotation.
func TestStatic(t *testing.T) {
	r := newRig(t)
	rt, _ := r.runtime()
	for _, source := range []string{"file", "api"} {
		p := pod(source, "/run/netns/a")
		p.Annotations = map[string]string{"kubernetes.io/config.source": source}
		if err := rt.RunPodSandbox(t.Context(), &api.RunPodSandboxRequest{Pod: p}); err != nil {
			t.Fatal(err)
		}
	}
	r.until("attach p1 file /run/netns/a static", "attach p1 api /run/netns/a")
}

func TestRefused(t *testing.T) {
	r := newRig(t)
	rt, _ := r.runtime()
	r.handover.errs["s1"] = errors.New(`podIfName "eth0" is taken`)
	err := rt.RunPodSandbox(t.Context(), &api.RunPodSandboxRequest{Pod: pod("s1", "/run/netns/a")})
	if err == nil || !strings.Contains(err.Error(), `attach claimed devices to pod ns/pod: podIfName "eth0" is taken`) {
		t.Errorf("error is %v", err)
	}
}

// With a blocked kernel the hook answers in time, and the hand-over continues unless its sandbox stops.
func TestLate(t *testing.T) {
	r := newRig(t, func(cfg *nri.Config) { cfg.Limit = 50 * time.Millisecond })
	rt, _ := r.runtime()
	slow, stops := make(chan struct{}), make(chan struct{})
	r.handover.blocks["slow"] = slow
	r.handover.blocks["stops"] = stops
	r.handover.inside = make(chan string)
	for _, id := range []string{"slow", "stops"} {
		if err := rt.RunPodSandbox(t.Context(), &api.RunPodSandboxRequest{Pod: pod(id, "/run/netns/a")}); err != nil {
			t.Error(err)
		}
		r.blockedIn(id)
	}
	if err := rt.StopPodSandbox(t.Context(), &api.StopPodSandboxRequest{Pod: pod("stops", "")}); err != nil {
		t.Error(err)
	}
	want := []string{"detach stops", "attach p1 stops /run/netns/a canceled", "attach p1 slow /run/netns/a"}
	r.until(want[:1]...)
	close(stops)
	r.until(want[:2]...)
	close(slow)
	r.stop() // waits for the hand-over
	r.until(want...)
}

// A late CreateContainer does not take devices from the pod's other containers.
func TestLateContainer(t *testing.T) {
	r := newRig(t, shortLimit)
	rt, _ := r.runtime()
	block := make(chan struct{})
	r.handover.blocks["s1"] = block
	_, err := rt.CreateContainer(t.Context(), &api.CreateContainerRequest{Pod: pod("s1", "/run/netns/a"), Container: &api.Container{Id: "c1", PodSandboxId: "s1"}})
	if err == nil || !strings.Contains(err.Error(), "timed out after 1s") {
		t.Errorf("error is %v", err)
	}
	close(block)
	r.until("attach p1 s1 /run/netns/a")
	if err := rt.RunPodSandbox(t.Context(), &api.RunPodSandboxRequest{Pod: pod("s2", "/run/netns/b")}); err != nil {
		t.Error(err)
	}
	r.until("attach p1 s1 /run/netns/a", "attach p1 s2 /run/netns/b")
}

// A pod's running sandbox is served before its stopped one.
func TestSynchronizeTwo(t *testing.T) {
	r := newRig(t)
	old := pod("old", "/run/netns/a") // its namespace still exists
	old.Pid = 0
	r.handover.errs["old"] = handover.ErrElsewhere
	r.runtime(old, pod("new", "/run/netns/b"))
	r.until("attach p1 new /run/netns/b yields", "attach p1 old /run/netns/a yields")
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.without) > 0 {
		t.Errorf("pods without: %v", r.without)
	}
}

// Each connection attaches running sandboxes, detaches stopped ones and reports missing devices.
func TestSynchronize(t *testing.T) {
	r := newRig(t, func(cfg *nri.Config) { cfg.Backoff = time.Hour })
	r.handover.errs["s2"] = errors.New("no such device")
	stopped := pod("s3", "")
	stopped.Pid = 0
	pods := []*api.PodSandbox{pod("s1", "/run/netns/a"), pod("s2", "/run/netns/b"), stopped}
	rt, stop := r.runtime(pods...)
	if seen := r.handover.seen(); slices.ContainsFunc(seen, func(c string) bool { return c != "detach probe" }) {
		t.Errorf("calls before recovery finished: %v", seen)
	}
	all := []string{"attach p1 s1 /run/netns/a yields", "attach p1 s2 /run/netns/b yields", "detach s3"}
	r.until(all...)
	stop()
	rt.Stop()
	r.waitConnected(false)
	if err := os.Remove(r.socket); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	r.runtime(pods...)
	r.until(append(all, all...)...)
	r.mu.Lock()
	defer r.mu.Unlock()
	if diff := cmp.Diff([]string{"ns/pod: no such device", "ns/pod: no such device"}, r.without); diff != "" {
		t.Errorf("pods without (-want +got):\n%s", diff)
	}
}

// A sandbox is neither attached nor reported if it stops, its claim is released, or a newer list
// replaces its list.
func TestSandboxStopsDuringSynchronize(t *testing.T) {
	r := newRig(t)
	freed := func() error { return fmt.Errorf("claim ns/c is being unprepared: %w", device.ErrFreed) }
	gone := errors.New("network namespace: no such file")
	r.handover.errs["freed"] = freed()
	r.handover.errs["ended"] = gone
	r.handover.errs["ends"] = gone
	r.handover.errs["old"] = gone
	ends, first := make(chan struct{}), make(chan struct{})
	r.handover.blocks["ends"], r.handover.blocks["first"] = ends, first
	r.handover.inside = make(chan string, len(r.handover.blocks))
	endsNow, firstNow := sync.OnceFunc(func() { close(ends) }), sync.OnceFunc(func() { close(first) })
	t.Cleanup(endsNow)
	t.Cleanup(firstNow)

	rt, stop := r.runtime(pod("freed", "/run/netns/a"), pod("ends", "/run/netns/b"), pod("ended", "/run/netns/c"), pod("first", "/run/netns/d"), pod("old", "/run/netns/e"))
	// Stop it before recovery has finished.
	if err := rt.StopPodSandbox(t.Context(), &api.StopPodSandboxRequest{Pod: pod("ended", "/run/netns/c")}); err != nil {
		t.Fatal(err)
	}
	r.until("detach ended", "attach p1 freed /run/netns/a yields")

	r.blockedIn("ends")
	if err := rt.StopPodSandbox(t.Context(), &api.StopPodSandboxRequest{Pod: pod("ends", "/run/netns/b")}); err != nil {
		t.Fatal(err)
	}
	endsNow()
	// The Attach that overlapped the stop is undone.
	seen := []string{"detach ended", "attach p1 freed /run/netns/a yields", "detach ends", "attach p1 ends /run/netns/b yields", "detach ends"}
	r.until(seen...)

	r.blockedIn("first")
	stop()
	rt.Stop()
	r.waitConnected(false)
	if err := os.Remove(r.socket); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	r.runtime(pod("new", "/run/netns/f"))
	seen = append(seen, "attach p1 new /run/netns/f yields")
	r.until(seen...)

	firstNow()
	r.until(append(seen, "attach p1 first /run/netns/d yields")...)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.without) > 0 {
		t.Errorf("pods without: %v", r.without)
	}
}

// Device nodes are added to every container. Other files are rejected.
func TestNodes(t *testing.T) {
	r := newRig(t)
	rt, _ := r.runtime()
	create := func() (*api.CreateContainerResponse, error) {
		return rt.CreateContainer(t.Context(), &api.CreateContainerRequest{Pod: pod("s1", "/run/netns/a"), Container: &api.Container{Id: "c1", PodSandboxId: "s1"}})
	}

	got, err := create()
	require.NoError(t, err, "without files")
	assert.Empty(t, got.GetAdjust().GetLinux().GetDevices(), "without files")

	r.handover.nodes = []string{"/dev/null"}
	got, err = create()
	require.NoError(t, err)
	devices := got.GetAdjust().GetLinux().GetDevices()
	require.Len(t, devices, 1)
	assert.Equal(t, "/dev/null", devices[0].Path)
	assert.Equal(t, "c", devices[0].Type)
	assert.EqualValues(t, 1, devices[0].Major)
	assert.EqualValues(t, 3, devices[0].Minor)

	for _, path := range []string{"/etc/passwd", "/dev/vfio/none"} {
		r.handover.nodes = []string{path}
		_, err := create()
		assert.ErrorContains(t, err, path)
	}
	r.handover.nodes = nil
	r.handover.noNode = errors.New("not known yet")
	_, err = create()
	assert.ErrorContains(t, err, "not known yet")
}

// A pod whose RunPodSandbox the runtime skipped gets its devices with its first container, or fails.
func TestFirstContainer(t *testing.T) {
	r := newRig(t)
	rt, _ := r.runtime()
	r.handover.errs["s1"] = errors.New("no such device")
	_, err := rt.CreateContainer(t.Context(), &api.CreateContainerRequest{Pod: pod("s1", "/run/netns/a"), Container: &api.Container{Id: "c1", PodSandboxId: "s1"}})
	if err == nil || !strings.Contains(err.Error(), "no such device") {
		t.Errorf("error is %v", err)
	}
}

// exitingRuntime accepts a registration and exits before Configure.
type exitingRuntime struct {
	api.RuntimeService

	registered chan struct{}
}

func (r exitingRuntime) RegisterPlugin(context.Context, *api.RegisterPluginRequest) (*api.Empty, error) {
	close(r.registered)
	return &api.Empty{}, nil
}

// A runtime that is restarted just when the plugin registers is dialled again.
func TestRuntimeEndsEarly(t *testing.T) {
	r := newRig(t)
	listener, err := net.Listen("unix", r.socket)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	mux := multiplex.Multiplex(conn, multiplex.WithBlockedRead())
	calls, err := mux.Listen(multiplex.RuntimeServiceConn)
	if err != nil {
		t.Fatal(err)
	}
	server, err := ttrpc.NewServer()
	if err != nil {
		t.Fatal(err)
	}

	b := exitingRuntime{registered: make(chan struct{})}
	api.RegisterRuntimeService(server, b)
	served := make(chan error)
	go func() { served <- server.Serve(context.Background(), calls) }()
	mux.Unblock()
	<-b.registered

	if err := server.Shutdown(t.Context()); err != nil { // waits until the response is sent
		t.Error(err)
	}
	<-served
	mux.Close()
	listener.Close()
	r.runtime()
}

// Reconciling retries until a device appears, as VFs do after a reboot.
func TestSynchronizeRetries(t *testing.T) {
	r := newRig(t, func(cfg *nri.Config) { cfg.Backoff = time.Second })
	r.handover.errs["s1"] = errors.New("the VF is not there yet")
	r.runtime(pod("s1", "/run/netns/a"), pod("s2", "/run/netns/b"))
	r.until("attach p1 s1 /run/netns/a yields", "attach p1 s2 /run/netns/b yields")
	r.handover.mu.Lock()
	clear(r.handover.errs)
	r.handover.mu.Unlock()
	r.until("attach p1 s1 /run/netns/a yields", "attach p1 s2 /run/netns/b yields", "attach p1 s1 /run/netns/a yields")
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.without) != 1 {
		t.Errorf("pods without: %v", r.without)
	}
}

// Shutdown waits for running hooks, or the runtime would continue without the devices.
func TestEndDuringHook(t *testing.T) {
	r := newRig(t)
	rt, _ := r.runtime()
	block := make(chan struct{})
	r.handover.blocks["s1"] = block
	r.handover.inside = make(chan string)
	answer := make(chan error)
	go func() {
		answer <- rt.RunPodSandbox(t.Context(), &api.RunPodSandboxRequest{Pod: pod("s1", "/run/netns/a")})
	}()
	r.blockedIn("s1")
	ended := make(chan struct{})
	go func() { defer close(ended); r.stop() }()
	select {
	case err := <-answer:
		t.Errorf("the hook returned before it finished: %v", err)
		close(block)
	case <-time.After(100 * time.Millisecond):
		close(block)
		if err := <-answer; err != nil {
			t.Error(err)
		}
	}
	<-ended
	r.until("attach p1 s1 /run/netns/a")
}

func TestContainerGetsTheCompletedVariablesOfItsPools(t *testing.T) {
	rt, _ := newRig(t).runtime()
	container := &api.Container{Id: "c1", Env: []string{"POOL=b"}}

	got, err := rt.CreateContainer(t.Context(), &api.CreateContainerRequest{Pod: pod("s1", "/run/netns/s1"), Container: container})

	require.NoError(t, err)
	env := got.GetAdjust().GetEnv()
	require.NotEmpty(t, env)
	assert.Equal(t, "POOL=a,b", env[len(env)-1].ToOCI())
}
