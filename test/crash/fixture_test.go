// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/test/crash/ptrace"
)

// callLimit ends a call that hangs. It is below DEL's own timeout of 45 s.
const callLimit = 30 * time.Second

// tools are the binaries that all fixtures use.
type tools struct {
	weft string // weft-cni
	path string // CNI_PATH
}

// fixture is a sandbox with a primary network, two NADs and its own state directory. All its processes
// run in dir.
type fixture struct {
	tools
	dir   string
	netns string
	conf  map[string]any   // Weft's own
	confs []map[string]any // the three networks'
	// failing is set if the last delegate's ADD is expected to fail.
	failing bool
	// present verifies the state after ADD, and clean the state after cleanup.
	present func(t *testing.T, f *fixture)
	clean   func(t *testing.T, f *fixture)
	plug    *plug // nil without an agent
	// removeNetns removes a real network namespace, whose sandbox GC would keep. It may be nil.
	removeNetns func()
	// attached lists the secondary interfaces. It is set only if they have leased addresses.
	attached func() []string
}

func newFixture(t *testing.T, tl tools) *fixture {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{tools: tl, dir: dir}
	f.conf = map[string]any{
		"cniVersion": "1.1.0", "name": "crash", "type": "weft-cni",
		"manifests": f.at("manifests"), "stateDir": f.at("state"), "cniDir": f.at("multus"),
		"binDir": f.at("nobin"), "confDir": f.at("conf"), "delegateLimit": 4,
	}
	for _, sub := range []string{"manifests", "hold", "data"} {
		if err := os.Mkdir(f.at(sub), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	f.write(t, "manifests/pod.json", map[string]any{
		"apiVersion": "v1", "kind": "Pod",
		"metadata": map[string]any{
			"namespace": "default", "name": "pod-a", "uid": "uid-1",
			"annotations": map[string]any{"k8s.v1.cni.cncf.io/networks": "neta,netb"},
		},
	})
	return f
}

// at is a path in the fixture's directory.
func (f *fixture) at(path string) string { return filepath.Join(f.dir, path) }

func (f *fixture) write(t *testing.T, path string, v any) {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(f.at(path), b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// networks writes the default network and the two NADs. They need a name and a version.
func (f *fixture) networks(t *testing.T, def, neta, netb map[string]any) {
	t.Helper()
	f.conf["delegates"] = []any{def}
	f.confs = []map[string]any{def, neta, netb}
	if f.plug != nil {
		f.announce(t)
	}
	for name, config := range map[string]map[string]any{"neta": neta, "netb": netb} {
		b, err := json.Marshal(config)
		if err != nil {
			t.Fatal(err)
		}
		f.write(t, "manifests/"+name+".json", map[string]any{
			"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
			"metadata": map[string]any{"namespace": "default", "name": name},
			"spec":     map[string]any{"config": string(b)},
		})
	}
}

// answer describes how a call of weft-cni ended.
type answer struct {
	ptrace.Outcome
	verb           string
	stdout, stderr string
}

func (a answer) String() string {
	return fmt.Sprintf("%s: status %#x\nstdout: %s\nstderr: %s", a.verb, uint32(a.Status), a.stdout, a.stderr)
}

// kill runs weft-cni under the tracer, until it is killed or has ended.
func (f *fixture) kill(t *testing.T, verb string, when ptrace.Command) answer {
	t.Helper()
	return f.call(t, verb, func(ctx context.Context, c *exec.Cmd) (ptrace.Outcome, error) {
		when.Path = c.Path
		when.Args = c.Args
		when.Dir = c.Dir
		when.Env = c.Env
		when.Files = []*os.File{c.Stdin.(*os.File), c.Stdout.(*os.File), c.Stderr.(*os.File)}
		return ptrace.Run(ctx, when)
	})
}

// plain runs weft-cni without the tracer, which takes a third of the time.
func plain(_ context.Context, c *exec.Cmd) (ptrace.Outcome, error) {
	err := c.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		err = nil
	}
	if err != nil {
		return ptrace.Outcome{}, err
	}
	return ptrace.Outcome{Status: c.ProcessState.Sys().(syscall.WaitStatus)}, nil
}

// call runs weft-cni for the sandbox. GC gets no valid attachments.
func (f *fixture) call(t *testing.T, verb string, run func(context.Context, *exec.Cmd) (ptrace.Outcome, error)) answer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), callLimit)
	defer cancel()
	c := exec.CommandContext(ctx, f.weft)
	c.Dir = f.dir
	c.Env = []string{"PATH=" + os.Getenv("PATH"), "CNI_COMMAND=" + verb, "CNI_PATH=" + f.path}

	switch verb {
	case applied, undone, repaired:
		c.Args = append(c.Args, "apply")
		c.Env = c.Env[:1]
		f.write(t, "stdin", f.applyRequest(t, verb))
	case finished:
		const key = container + "-eth0"
		conf, err := json.Marshal(f.conf)
		if err != nil {
			t.Fatal(err)
		}
		c.Args = append(c.Args, finished, key)
		c.Env = []string{}
		f.write(t, "stdin", map[string]any{"Key": key, "Conf": conf, "Path": f.path})
	case "GC":
		if f.removeNetns != nil {
			f.removeNetns()
		}
		conf := maps.Clone(f.conf)
		conf["cni.dev/valid-attachments"] = []any{}
		f.write(t, "stdin", conf)
	default:
		c.Env = append(c.Env, "CNI_CONTAINERID="+container, "CNI_IFNAME=eth0", "CNI_NETNS="+f.netns,
			"CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod-a;K8S_POD_UID=uid-1")
		conf := maps.Clone(f.conf)
		conf["strict"] = verb == "CHECK" // or CHECK would ignore secondary networks
		f.write(t, "stdin", conf)
	}

	open := func(name string, flags int) *os.File {
		f, err := os.OpenFile(f.at(name), flags, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	// Use files: a surviving delegate would keep a pipe open.
	const fresh = os.O_RDWR | os.O_CREATE | os.O_TRUNC | os.O_APPEND
	stdin, stdout, stderr := open("stdin", os.O_RDONLY), open("stdout", fresh), open("stderr", fresh)
	defer stdin.Close()
	defer stdout.Close()
	defer stderr.Close()
	c.Stdin, c.Stdout, c.Stderr = stdin, stdout, stderr

	out, err := run(ctx, c)
	a := answer{Outcome: out, verb: verb, stdout: f.read(t, "stdout"), stderr: f.read(t, "stderr")}
	if err != nil {
		t.Fatalf("call the plugin: %v\n%s", err, a)
	}
	return a
}

const container = "crashed"

// complete runs a call without killing it and checks the result.
func (f *fixture) complete(t *testing.T, verb string) answer {
	t.Helper()
	if verb == applied || verb == undone || verb == repaired {
		return f.applyWhenIdle(t, verb)
	}
	a := f.call(t, verb, plain)
	want := 0
	if verb == "ADD" && f.failing {
		want = 1
	}
	if !a.Status.Exited() || a.Status.ExitStatus() != want {
		t.Fatalf("want exit status %d of %s", want, a)
	}
	if verb == "ADD" && !f.failing {
		f.present(t, f)
	}
	return a
}

func (f *fixture) read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(f.at(path))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return string(b)
}

// record returns the record's text for failure messages.
func (f *fixture) record(t *testing.T) string {
	t.Helper()
	return f.read(t, "state/attachments/"+container+"-eth0.jsonl")
}

// The recording delegates of the primary network, and of the secondary networks neta and netb.
const (
	primaryPlugin = "pa"
	netaPlugin    = "pb"
	netbPlugin    = "pc"
)

// recording returns a fixture with recording delegates; extra keys go to their plugins' confs.
func recording(t *testing.T, tl tools, extra map[string]map[string]any) *fixture {
	t.Helper()
	f := newFixture(t, tl)
	f.netns = f.at("netns")
	f.write(t, "netns", "")
	f.delegates(t, extra)
	f.present = func(t *testing.T, f *fixture) {
		t.Helper()
		want := []string{container + "-eth0-pa", container + "-net1-pb", container + "-net2-pc"}
		if got := files(t, f.at("hold")); strings.Join(got, " ") != strings.Join(want, " ") {
			t.Errorf("after ADD the delegates hold %v, want %v", got, want)
		}
	}
	f.clean = func(t *testing.T, f *fixture) {
		t.Helper()
		if left := files(t, f.at("hold")); len(left) > 0 {
			t.Errorf("delegates still hold %v", left)
		}
		if left := files(t, f.at("multus")); len(left) > 0 {
			t.Errorf("remaining Multus files: %v", left)
		}
		f.undone(t)
	}
	return f
}

// delegates (re)writes the confs of the recording delegates.
func (f *fixture) delegates(t *testing.T, extra map[string]map[string]any) {
	t.Helper()
	conf := func(kind, name string) map[string]any {
		m := map[string]any{
			"cniVersion": "1.1.0", "name": name, "type": kind,
			"log": f.at("calls.jsonl"), "hold": f.at("hold"),
		}
		maps.Copy(m, extra[kind])
		return m
	}
	f.networks(t, conf(primaryPlugin, "defnet"), conf(netaPlugin, "neta"), conf(netbPlugin, "netb"))
}

// byMultus creates the cache file and hold files that an ADD by Multus would leave.
func (f *fixture) byMultus(t *testing.T) {
	t.Helper()
	if err := os.Mkdir(f.at("multus"), 0o700); err != nil {
		t.Fatal(err)
	}
	type element struct {
		Name  string
		Bytes []byte
	}
	var all []element
	for i, n := range []struct{ kind, ifName, name string }{{primaryPlugin, "eth0", "defnet"}, {netaPlugin, "net1", "default/neta"}, {netbPlugin, "net2", "default/netb"}} {
		conf, err := json.Marshal(f.confs[i])
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, element{n.name, conf})
		f.write(t, "hold/"+container+"-"+n.ifName+"-"+n.kind, nil)
	}
	f.write(t, "multus/"+container, all)
}

// event is one line of the delegates' log.
type event struct {
	Command, IfName, Type string
	PID                   int
	End                   bool
}

func (f *fixture) events(t *testing.T) []event {
	t.Helper()
	var out []event
	for line := range bytes.Lines([]byte(f.read(t, "calls.jsonl"))) {
		var e event
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatalf("delegates' log, line %q: %v", line, err)
		}
		out = append(out, e)
	}
	return out
}

// undone checks that each delegate's last ADD was followed by a completed DEL.
func (f *fixture) undone(t *testing.T) {
	t.Helper()
	type key struct{ kind, ifName string }
	open := map[key]bool{}
	for _, e := range f.events(t) {
		k := key{e.Type, e.IfName}
		switch {
		case e.Command == "ADD" && !e.End:
			open[k] = true
		case e.Command == "DEL" && e.End:
			delete(open, k)
		}
	}
	for k := range open {
		t.Errorf("ADD of %s %s was not followed by a DEL", k.kind, k.ifName)
	}
}

func files(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	var out []string
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}
