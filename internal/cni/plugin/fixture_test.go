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
	CNIVersion string `json:"cniVersion"`
	Code       int    `json:"code"`
	Msg        string `json:"msg"`
	Details    string `json:"details"`
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	weft := binaries.Weft(t)
	dir := t.TempDir()
	r := &fixture{
		t: t, bin: filepath.Join(weft, "weft-cni"), dir: dir,
		path:      weft + ":" + binaries.Delegate(t, "pa", "pb", "pc", "netf"),
		state:     filepath.Join(dir, "state"),
		log:       filepath.Join(dir, "calls.jsonl"),
		hold:      filepath.Join(dir, "hold"),
		manifests: filepath.Join(dir, "manifests"),
		netns:     filepath.Join(dir, "netns"),
	}
	for _, d := range []string{r.hold, r.manifests} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	r.write(r.netns, "")
	r.conf = map[string]any{
		"cniVersion": "1.0.0", "name": "m", "type": "weft-cni",
		"manifests": r.manifests, "stateDir": r.state, "cniDir": filepath.Join(dir, "multus"),
		"binDir": filepath.Join(dir, "nobin"), "confDir": filepath.Join(dir, "conf"),
		"delegates": []any{r.delegate("pa", "cniVersion", "1.0.0", "name", "defnet")},
	}
	r.nad("default", "neta", r.delegate("pb", "cniVersion", "1.0.0"))
	r.nad("other", "netb", r.delegate("pc", "cniVersion", "1.0.0"))
	return r
}

// delegate returns a recording delegate's configuration, with extra key-value pairs.
func (r *fixture) delegate(kind string, pairs ...any) map[string]any {
	out := map[string]any{"type": kind, "log": r.log, "hold": r.hold}
	for i := 0; i < len(pairs); i += 2 {
		out[pairs[i].(string)] = pairs[i+1]
	}
	return out
}

func (r *fixture) write(path, text string) {
	r.t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		r.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

// nad writes a NAD manifest; config is any JSON value, or a string that is taken as it is.
func (r *fixture) nad(ns, name string, config any) {
	r.t.Helper()
	text, ok := config.(string)
	if !ok {
		text = r.json(config)
	}
	r.write(filepath.Join(r.manifests, "nad-"+ns+"-"+name+".json"), r.json(map[string]any{
		"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
		"metadata": map[string]any{"namespace": ns, "name": name},
		"spec":     map[string]any{"config": text},
	}))
}

// pod writes the manifest of pod default/pod-a; annotations are key, value pairs.
func (r *fixture) pod(annotations ...string) {
	r.t.Helper()
	m := map[string]string{}
	for i := 0; i < len(annotations); i += 2 {
		m[annotations[i]] = annotations[i+1]
	}
	r.write(filepath.Join(r.manifests, "pod.json"), r.json(map[string]any{
		"apiVersion": "v1", "kind": "Pod",
		"metadata": map[string]any{"namespace": "default", "name": "pod-a", "uid": "uid-1", "annotations": m},
	}))
}

const networks = "k8s.v1.cni.cncf.io/networks"

func (r *fixture) json(v any) string {
	r.t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		r.t.Fatal(err)
	}
	return string(b)
}

// command prepares a call; env entries override the fixture's, "NAME=" clears one.
func (r *fixture) command(verb string, env ...string) *exec.Cmd {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), r.bin)
	cmd.Env = append([]string{
		"CNI_COMMAND=" + verb, "CNI_CONTAINERID=cid1", "CNI_IFNAME=eth0", "CNI_NETNS=" + r.netns,
		"CNI_PATH=" + r.path,
		"CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod-a;K8S_POD_INFRA_CONTAINER_ID=cid1;K8S_POD_UID=uid-1",
	}, env...)
	conf := maps.Clone(r.conf)
	if _, set := conf["strict"]; !set && verb == "CHECK" {
		conf["strict"] = true // tests use CHECK to verify secondary networks
	}
	cmd.Stdin = strings.NewReader(r.json(conf))
	return cmd
}

func (r *fixture) run(verb string, env ...string) answer {
	r.t.Helper()
	return r.finish(r.command(verb, env...))
}

func (r *fixture) finish(cmd *exec.Cmd) answer {
	r.t.Helper()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if _, ok := errors.AsType[*exec.ExitError](err); err != nil && !ok {
		r.t.Fatal(err)
	}
	return answer{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// ok runs a call that must succeed and returns its stdout.
func (r *fixture) ok(verb string, env ...string) string {
	r.t.Helper()
	a := r.run(verb, env...)
	if a.status != 0 {
		r.t.Fatalf("%s: exit %d\n%s\n%s", verb, a.status, a.stdout, a.stderr)
	}
	return a.stdout
}

// fails runs a call and checks the code and text of its CNI error.
func (r *fixture) fails(code int, words, verb string, env ...string) cniError {
	r.t.Helper()
	a := r.run(verb, env...)
	var e cniError
	if err := json.Unmarshal([]byte(a.stdout), &e); a.status != 1 || err != nil {
		r.t.Fatalf("%s: exit %d, no CNI error: %v\n%s\n%s", verb, a.status, err, a.stdout, a.stderr)
	}
	if e.Code != code || !strings.Contains(e.Msg+" "+e.Details, words) {
		r.t.Fatalf("%s returned %d %q (%q), want code %d with %q", verb, e.Code, e.Msg, e.Details, code, words)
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

func (r *fixture) events() []event {
	r.t.Helper()
	b, err := os.ReadFile(r.log)
	if err != nil && !os.IsNotExist(err) {
		r.t.Fatal(err)
	}
	var out []event
	for line := range strings.Lines(string(b)) {
		if !strings.HasSuffix(line, "\n") {
			break // a running delegate is still writing it
		}
		var e event
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			r.t.Fatalf("log line %q: %v", line, err)
		}
		out = append(out, e)
	}
	return out[min(r.seen, len(out)):]
}

// started returns the unconsumed delegate calls in start order.
func (r *fixture) started() []event {
	return slices.DeleteFunc(r.events(), func(e event) bool { return e.End })
}

// calls consumes the delegate calls and formats them as "pa ADD eth0".
func (r *fixture) calls() []string {
	r.t.Helper()
	out := []string{}
	for _, e := range r.started() {
		out = append(out, e.Type+" "+e.Command+" "+e.IfName)
	}
	r.seen += len(r.events())
	return out
}

func (r *fixture) wantCalls(want ...string) {
	r.t.Helper()
	if got := r.calls(); !slices.Equal(got, want) {
		r.t.Errorf("delegates were called\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
}

// files lists a directory, which may be missing.
func (r *fixture) files(dir string) []string {
	r.t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		r.t.Fatal(err)
	}
	out := []string{}
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

func (r *fixture) record() string { return filepath.Join(r.state, "attachments", "cid1-eth0.jsonl") }

// wantClean checks that no attachment, record or sweep marker remains.
func (r *fixture) wantClean() {
	r.t.Helper()
	for _, dir := range []string{r.hold, filepath.Join(r.state, "attachments"), filepath.Join(r.state, "sweep")} {
		if left := r.files(dir); len(left) > 0 {
			r.t.Errorf("left in %s: %v", filepath.Base(dir), left)
		}
	}
}

func (r *fixture) blocker() string { return filepath.Join(r.dir, "blocked") }

// block returns a value for a delegate's "block" key that makes command wait for unblock.
func (r *fixture) block(command string) map[string]any {
	r.write(r.blocker(), "")
	return map[string]any{command: r.blocker()}
}

func (r *fixture) unblock() {
	r.t.Helper()
	if err := os.Remove(r.blocker()); err != nil {
		r.t.Fatal(err)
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
func (r *fixture) warns(words, verb string, env ...string) {
	r.t.Helper()
	if a := r.run(verb, env...); a.status != 0 || !strings.Contains(a.stderr, words) {
		r.t.Fatalf("%s: exit %d, want 0 and a warning with %q\n%s\n%s", verb, a.status, words, a.stdout, a.stderr)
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
