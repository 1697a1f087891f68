// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/vm/snapshot"
)

var update = flag.Bool("update", false, "write what the commands print into the scripts")

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){
		"weft":                  main,
		"kubectl_complete-weft": main,
	})
}

// Scripts have three extra commands.
//
// "exits CODE PROGRAM ARGS..." checks an exit code.
//
// "apiserver FILE..." serves the objects in the files and sets KUBECONFIG. Arguments that start with a
// dash inject faults or grant access.
//
// "agent FILE" serves a JSON view on a debug socket and sets SOCKET.
func TestScripts(t *testing.T) {
	examples, err := filepath.Abs("../../examples")
	if err != nil {
		t.Fatal(err)
	}

	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		UpdateScripts:       *update,
		RequireExplicitExec: true,
		Condition: func(name string) (bool, error) {
			if name != "node" {
				return false, fmt.Errorf("unknown condition %q", name)
			}
			return doctor.IsNode("/"), nil
		},
		Setup: func(env *testscript.Env) error {
			return os.CopyFS(filepath.Join(env.WorkDir, "examples"), os.DirFS(examples))
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": func(ts *testscript.TestScript, _ bool, args []string) {
				want, err := strconv.Atoi(args[0])
				ts.Check(err)
				got := 0
				err = ts.Exec(args[1], args[2:]...)
				if exit, ok := errors.AsType[*exec.ExitError](err); ok {
					got = exit.ExitCode()
				} else {
					ts.Check(err)
				}
				if got != want {
					ts.Fatalf("%v exits with %d, want %d", args[1:], got, want)
				}
			},
			"apiserver": func(ts *testscript.TestScript, _ bool, args []string) {
				server := kubetest.New(t)
				for _, file := range args {
					switch file {
					case "-forbid":
						server.Inject(kubetest.Fault{Status: 403})
					case "-allow":
						server.Inject(kubetest.Fault{Resource: "selfsubjectaccessreviews", Body: `{"status": {"allowed": true}}`})
						server.Inject(kubetest.Fault{Resource: "subjectaccessreviews", Body: `{"status": {"allowed": false}}`})
					case "-no-nads":
						server.Inject(kubetest.Fault{Resource: "network-attachment-definitions", Status: 403})
					case "-no-slices":
						server.Inject(kubetest.Fault{Resource: "resourceslices", Status: 403})
					case "-no-crds":
						for _, resource := range []string{"ciliumnodes", "virtualmachineinstances", "resourceclaims", "addressleases"} {
							server.Withhold(resource, true)
						}
					case "-hang":
						server.Inject(kubetest.Fault{Hang: true})
					default:
						server.Apply(ts.ReadFile(file))
					}
				}

				ts.Setenv("KUBECONFIG", server.Kubeconfig(nil))
			},
			"agent": func(ts *testscript.TestScript, _ bool, args []string) {
				ts.Setenv("SOCKET", startAgent(t, ts, ts.ReadFile(args[0])))
			},
		},
	})
}

// view holds the responses of a script's agent.
type view struct {
	State debug.Node
	Nets  []debug.Network
	All   []debug.Pod
	// Plans is keyed by namespace/name.
	Plans map[string]struct {
		plan.Output
		Fault *cnierr.Error
	}
	// Lately is the data for top; nil disables the route.
	Lately *debug.Top
	// Tables is the data for statedb; nil means the network driver is disabled.
	Tables json.RawMessage
	// Machines holds the VMs; empty means VM reporting is disabled.
	Machines machines
}

// machines holds VMs and their bundles, keyed by namespace/name.
type machines struct {
	All     []snapshot.VM
	Bundles map[string]json.RawMessage
}

func (m machines) VMIs() []snapshot.VM { return m.All }
func (m machines) Record(_ context.Context, namespace, name string) (json.RawMessage, error) {
	if b, ok := m.Bundles[namespace+"/"+name]; ok {
		return b, nil
	}
	return nil, errors.New("it is not on this node")
}

func (v *view) Node() debug.Node          { return v.State }
func (v *view) Pods() []debug.Pod         { return v.All }
func (v *view) Networks() []debug.Network { return v.Nets }
func (v *view) Top() debug.Top            { return *v.Lately }
func (v *view) Explain(_ context.Context, namespace, name string) (plan.Output, error) {
	p, ok := v.Plans[namespace+"/"+name]
	switch {
	case !ok:
		return plan.Output{}, debug.ErrNoPod
	case p.Fault != nil:
		return p.Output, p.Fault
	}
	return p.Output, nil
}

// startAgent serves a view. Values such as "-3m" become times relative to now.
func startAgent(t *testing.T, ts *testscript.TestScript, text string) string {
	t.Helper()
	now := time.Now()
	text = regexp.MustCompile(`"-(\d+[smh])"`).ReplaceAllStringFunc(text, func(s string) string {
		ago, err := time.ParseDuration(strings.Trim(s, `"`))
		ts.Check(err)
		return now.Add(ago).Format(`"` + time.RFC3339Nano + `"`)
	})
	var v view
	ts.Check(json.Unmarshal([]byte(text), &v))

	path := filepath.Join(t.TempDir(), "debug.sock") // the script's own directory is too deep for a socket
	server := debug.New(path, &v, slog.New(slog.DiscardHandler))
	if v.Lately != nil {
		server.Top = v.Top
	}
	if v.Tables != nil {
		server.Tables = func(w io.Writer) error {
			_, err := w.Write(v.Tables)
			return err
		}
	}
	if v.Machines.All != nil {
		server.VMIs = v.Machines
	}

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx) }()
	ts.Defer(func() {
		cancel()
		ts.Check(<-ended)
	})
	select {
	case <-server.Ready():
	case err := <-ended:
		ended <- err
		ts.Fatalf("agent: %v", err)
	}
	return path
}

// All examples are valid, except the one that demonstrates namespace isolation.
func TestExamplesAreClean(t *testing.T) {
	entries, err := os.ReadDir("../../examples")
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		dir := filepath.Join("../../examples", entry.Name())
		want := 0
		if entry.Name() == "isolation" {
			want = 1
		}
		for _, command := range []string{"lint", "explain"} {
			var stdout, stderr strings.Builder
			if got := run(t.Context(), []string{command, "-f", dir}, &stdout, &stderr); got != want {
				t.Errorf("%s of %s: exit code %d, want %d\n%s%s", command, dir, got, want, stdout.String(), stderr.String())
			}
		}
	}
}

// Reading a FIFO could block forever.
func TestBundleIsAFIFO(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "bundle")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, verb := range []string{"replay", "record"} {
		var stdout, stderr bytes.Buffer
		if code := run(t.Context(), []string{"vmi", verb, "-f", fifo}, &stdout, &stderr); code != 2 || !strings.Contains(stderr.String(), "not a regular file; use -f - to read from a pipe") {
			t.Errorf("%s: exit %d: %s", verb, code, &stderr)
		}
	}
}
