// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/test/binaries"
)

// fixture runs the real weft-cni and weft-planner with a directory of manifests and the recording
// delegates pa, pb and pc.
type fixture struct {
	t         *testing.T
	bin       string // weft-cni
	path      string // CNI_PATH
	dir       string
	state     string
	log       string
	hold      string
	manifests string
	netns     string
	conf      map[string]any
	seen      int // log lines already consumed by calls
}

type answer struct {
	status int
	stdout string
	stderr string
}

// cniError is the printed error; the zero value when the call succeeded.
type cniError struct {
	CNIVersion string      `json:"cniVersion"`
	Code       cnierr.Code `json:"code"`
	Msg        string      `json:"msg"`
	Details    string      `json:"details"`
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	weft := binaries.Weft(t, "weft-cni", "weft-planner", "weft-planner-kube")
	dir := t.TempDir()
	f := &fixture{
		t:         t,
		bin:       filepath.Join(weft, "weft-cni"),
		dir:       dir,
		path:      weft + ":" + binaries.Delegate(t, "pa", "pb", "pc", "netf"),
		state:     filepath.Join(dir, "state"),
		log:       filepath.Join(dir, "calls.jsonl"),
		hold:      filepath.Join(dir, "hold"),
		manifests: filepath.Join(dir, "manifests"),
		netns:     filepath.Join(dir, "netns"),
	}

	for _, d := range []string{f.hold, f.manifests} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	f.write(f.netns, "")

	f.conf = map[string]any{
		"cniVersion": "1.0.0", "name": "m", "type": "weft-cni",
		"manifests": f.manifests, "stateDir": f.state, "cniDir": filepath.Join(dir, "multus"),
		"binDir": filepath.Join(dir, "nobin"), "confDir": filepath.Join(dir, "conf"),
		"delegates": []any{f.delegate("pa", "cniVersion", "1.0.0", "name", "defnet")},
	}
	f.nad("default", "neta", f.delegate("pb", "cniVersion", "1.0.0"))
	f.nad("other", "netb", f.delegate("pc", "cniVersion", "1.0.0"))
	return f
}

// delegate returns a recording delegate's configuration, with extra key-value pairs.
func (f *fixture) delegate(kind string, pairs ...any) map[string]any {
	out := map[string]any{"type": kind, "log": f.log, "hold": f.hold}
	for i := 0; i < len(pairs); i += 2 {
		out[pairs[i].(string)] = pairs[i+1]
	}
	return out
}

func (f *fixture) write(path, text string) {
	f.t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		f.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) read(path string) string {
	f.t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		f.t.Fatal(err)
	}
	return string(text)
}

// nad writes a NAD manifest; config is any JSON value, or a string that is taken as it is.
func (f *fixture) nad(ns, name string, config any) {
	f.t.Helper()
	text, ok := config.(string)
	if !ok {
		text = f.json(config)
	}
	f.write(filepath.Join(f.manifests, "nad-"+ns+"-"+name+".json"), f.json(map[string]any{
		"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
		"metadata": map[string]any{"namespace": ns, "name": name},
		"spec":     map[string]any{"config": text},
	}))
}

// pod writes the manifest of pod default/pod-a; annotations are key, value pairs.
func (f *fixture) pod(annotations ...string) {
	f.t.Helper()
	m := map[string]string{}
	for i := 0; i < len(annotations); i += 2 {
		m[annotations[i]] = annotations[i+1]
	}
	f.write(filepath.Join(f.manifests, "pod.json"), f.json(map[string]any{
		"apiVersion": "v1", "kind": "Pod",
		"metadata": map[string]any{"namespace": "default", "name": "pod-a", "uid": "uid-1", "annotations": m},
	}))
}

const networks = "k8s.v1.cni.cncf.io/networks"

func (f *fixture) json(v any) string {
	f.t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		f.t.Fatal(err)
	}
	return string(b)
}

// command prepares a call; env entries override the fixture's, "NAME=" clears one.
func (f *fixture) command(verb string, env ...string) *exec.Cmd {
	f.t.Helper()
	cmd := exec.CommandContext(f.t.Context(), f.bin)
	cmd.Dir = f.dir // identifies the processes that the call leaves
	cmd.Env = append([]string{
		"CNI_COMMAND=" + verb, "CNI_CONTAINERID=cid1", "CNI_IFNAME=eth0", "CNI_NETNS=" + f.netns,
		"CNI_PATH=" + f.path,
		"CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod-a;K8S_POD_INFRA_CONTAINER_ID=cid1;K8S_POD_UID=uid-1",
	}, env...)
	conf := maps.Clone(f.conf)
	if _, set := conf["strict"]; !set && verb == "CHECK" {
		conf["strict"] = true // tests use CHECK to verify secondary networks
	}
	cmd.Stdin = strings.NewReader(f.json(conf))
	return cmd
}

func (f *fixture) run(verb string, env ...string) answer {
	f.t.Helper()
	return f.finish(f.command(verb, env...))
}

func (f *fixture) finish(cmd *exec.Cmd) answer {
	f.t.Helper()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if _, ok := errors.AsType[*exec.ExitError](err); err != nil && !ok {
		f.t.Fatal(err)
	}
	return answer{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// ok runs a call that must succeed and returns its stdout.
func (f *fixture) ok(verb string, env ...string) string {
	f.t.Helper()
	a := f.run(verb, env...)
	if a.status != 0 {
		f.t.Fatalf("%s: exit %d\n%s\n%s", verb, a.status, a.stdout, a.stderr)
	}
	return a.stdout
}

// Codes of other plugins, which Weft passes on.
const (
	pluginIOFailure       = cnierr.Code(types.ErrIOFailure)
	pluginDecodingFailure = cnierr.Code(types.ErrDecodingFailure)
	pluginInternal        = cnierr.Code(types.ErrInternal)
)

// wantError runs a call and checks the code and text of its CNI error.
func (f *fixture) wantError(verb string, code cnierr.Code, words string, env ...string) cniError {
	f.t.Helper()
	a := f.run(verb, env...)
	var e cniError
	if err := json.Unmarshal([]byte(a.stdout), &e); a.status != 1 || err != nil {
		f.t.Fatalf("%s: exit %d, no CNI error: %v\n%s\n%s", verb, a.status, err, a.stdout, a.stderr)
	}
	if e.Code != code || !strings.Contains(e.Msg+" "+e.Details, words) {
		f.t.Fatalf("%s returned %d %q (%q), want code %d with %q", verb, e.Code, e.Msg, e.Details, code, words)
	}
	return e
}

// event is one line of the delegates' log.
type event struct {
	Command     string
	ContainerID string
	IfName      string
	Netns       string
	Args        string
	Type        string
	Stdin       string
	PID         int
	Child       int
	T           int64
	End         bool
}

func (f *fixture) events() []event {
	f.t.Helper()
	b, err := os.ReadFile(f.log)
	if err != nil && !os.IsNotExist(err) {
		f.t.Fatal(err)
	}
	var out []event
	for line := range strings.Lines(string(b)) {
		if !strings.HasSuffix(line, "\n") {
			break // a running delegate is still writing it
		}
		var e event
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			f.t.Fatalf("log line %q: %v", line, err)
		}
		out = append(out, e)
	}
	return out[min(f.seen, len(out)):]
}

// started returns the unconsumed delegate calls in start order.
func (f *fixture) started() []event {
	return slices.DeleteFunc(f.events(), func(e event) bool { return e.End })
}

// calls consumes the delegate calls and formats them as "pa ADD eth0".
func (f *fixture) calls() []string {
	f.t.Helper()
	out := []string{}
	for _, e := range f.started() {
		out = append(out, e.Type+" "+e.Command+" "+e.IfName)
	}
	f.seen += len(f.events())
	return out
}

func (f *fixture) wantCalls(want ...string) {
	f.t.Helper()
	if got := f.calls(); !slices.Equal(got, want) {
		f.t.Errorf("delegates were called\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
}

// files lists a directory, which may be missing.
func (f *fixture) files(dir string) []string {
	f.t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		f.t.Fatal(err)
	}
	out := []string{}
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

func (f *fixture) record() string { return filepath.Join(f.state, "attachments", "cid1-eth0.jsonl") }

// wantClean checks that no attachment, record or sweep marker remains.
func (f *fixture) wantClean() {
	f.t.Helper()
	for _, dir := range []string{f.hold, filepath.Join(f.state, "attachments"), filepath.Join(f.state, "sweep")} {
		if left := f.files(dir); len(left) > 0 {
			f.t.Errorf("left in %s: %v", filepath.Base(dir), left)
		}
	}
}

func (f *fixture) blocker() string { return filepath.Join(f.dir, "blocked") }

// block returns a value for a delegate's "block" key that makes command wait for unblock.
func (f *fixture) block(command string) map[string]any {
	f.write(f.blocker(), "")
	return map[string]any{command: f.blocker()}
}

func (f *fixture) unblock() {
	f.t.Helper()
	if err := os.Remove(f.blocker()); err != nil {
		f.t.Fatal(err)
	}
}

// result returns a CNI result with one interface and address.
func result(version, address string) map[string]any {
	return map[string]any{
		"cniVersion": version,
		"interfaces": []any{map[string]any{"name": "${CNI_IFNAME}", "mac": "02:00:00:00:00:01", "sandbox": "${CNI_NETNS}"}},
		"ips":        []any{map[string]any{"address": address, "interface": 0}},
	}
}

func alive(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && !strings.Contains(string(b), ") Z ")
}

// warns runs a call that must succeed and log words.
func (f *fixture) warns(words, verb string, env ...string) {
	f.t.Helper()
	if a := f.run(verb, env...); a.status != 0 || !strings.Contains(a.stderr, words) {
		f.t.Fatalf("%s: exit %d, want 0 and a warning with %q\n%s\n%s", verb, a.status, words, a.stdout, a.stderr)
	}
}

// failOn returns a value for a delegate's "fail" key.
func failOn(code int, commands ...string) map[string]any {
	out := map[string]any{}
	for _, command := range commands {
		out[command] = map[string]any{"code": code, "msg": "broken"}
	}
	return out
}

// stride returns the distance between the failure points that a test tries: n by default, and 1 in CI.
func stride(n int) int {
	if os.Getenv("WEFT_CI") == "1" {
		return 1
	}
	return n
}
