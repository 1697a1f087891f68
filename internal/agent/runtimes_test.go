// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// runtimeLibrary is a command in test/runtimes that calls CNI through a runtime's own library.
type runtimeLibrary struct {
	name, dir, modfile string
	version            string // the CNI version that it should negotiate
}

var runtimeLibraries = []runtimeLibrary{
	{"containerd1", "gocni", "old.mod", "1.0.0"},
	{"containerd2", "gocni", "go.mod", "1.1.0"},
	crio,
}

var crio = runtimeLibrary{"crio", "ocicni", "go.mod", "1.1.0"}

func (l runtimeLibrary) goCommand(args ...string) *exec.Cmd {
	cmd := exec.Command("go", append(args, "-modfile="+l.modfile)...)
	cmd.Dir = filepath.Join("..", "..", "test", "runtimes", l.dir)
	return cmd
}

// build compiles the command and returns its path.
func (l runtimeLibrary) build(t *testing.T) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), l.dir)
	if out, err := l.goCommand("build", "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", binary).CombinedOutput(); err != nil {
		t.Fatalf("build the runtime: %v\n%s", err, out)
	}
	return binary
}

// downloadRuntimeLibraries must run before the tests enter their network namespace, which cannot
// reach the module proxy. A failure shows when TestRuntimeLibraries builds the commands.
func downloadRuntimeLibraries() {
	for _, l := range runtimeLibraries {
		_ = l.goCommand("mod", "download").Run()
	}
}

// The CNI libraries of old and new runtimes add and delete a pod through the published file.
func TestRuntimeLibraries(t *testing.T) {
	for _, l := range runtimeLibraries {
		t.Run(l.name, func(t *testing.T) {
			if _, err := exec.LookPath("nsenter"); err != nil && l.dir == "ocicni" {
				t.Skip("ocicni needs nsenter from util-linux")
			}
			r := newRig(t)
			r.installPlugin()
			binary := l.build(t)
			binDir := r.binDir()
			r.server.Apply(r.pod("web", "neta"))
			r.startReady()
			run := func(version string, calls ...string) {
				t.Helper()
				cmd := exec.CommandContext(t.Context(), binary, r.confDir(), binDir, filepath.Join(r.dir, "cache"), r.netns, "web", "neta")
				cmd.Stderr = t.Output()
				if out, err := cmd.Output(); err != nil || string(out) != version+" 10.1.0.5\n" {
					t.Fatalf("output %q, %v; want the pod's address in a %s result", out, err, version)
				}
				got := slices.DeleteFunc(r.calls(), func(c string) bool { return !strings.Contains(c, "ADD") && !strings.Contains(c, "DEL") })
				if d := cmp.Diff(calls, got); d != "" {
					t.Error(d)
				}
				r.wantClean()
			}
			run(l.version, "pa ADD eth0", "pb ADD net1", "pb DEL net1", "pa DEL eth0")
			r.awaitEvent("Normal AddedInterface Add net1 [10.2.0.7/24] from default/neta")

			r.installMesh(binDir)
			run("0.4.0", "pa ADD eth0", "pb ADD net1", "linkerd-cni ADD eth0", "linkerd-cni DEL eth0", "pb DEL net1", "pa DEL eth0")
			if plan, err := r.debug().Explain(t.Context(), "default", "web"); err != nil || len(plan.Plan.Attachments) != 2 {
				t.Errorf("explain with an appended plugin: %+v, %v", plan, err)
			}
		})
	}
}

// installMesh appends a plugin to every conflist, as Linkerd does. The plugin supports CNI 0.4.0 at most.
func (r *rig) installMesh(binDir string) {
	r.t.Helper()
	script := `#!/bin/sh
[ $CNI_COMMAND = VERSION ] || exec ` + binDir + `/pc
echo '{"cniVersion":"0.4.0","supportedVersions":["0.3.1","0.4.0"]}'
`
	if err := os.WriteFile(filepath.Join(binDir, "linkerd-cni"), []byte(script), 0o755); err != nil {
		r.t.Fatal(err)
	}
	for _, path := range []string{r.published(), filepath.Join(r.confDir(), "10-primary.conflist")} {
		var list map[string]any
		if err := json.Unmarshal([]byte(r.read(path)), &list); err != nil {
			r.t.Fatal(err)
		}
		list["plugins"] = append(list["plugins"].([]any), map[string]any{"type": "linkerd-cni", "log": r.log})
		if path != r.published() {
			list["disableGC"] = false // shows in the conflist once the primary has been read again
		}
		r.write(path+".new", r.json(list))
		if err := os.Rename(path+".new", path); err != nil {
			r.t.Fatal(err)
		}
	}
	r.await("both edits are published", func() bool {
		text := r.read(r.published())
		return strings.Contains(text, `"0.4.0"`) && strings.Contains(text, "disableGC")
	})
}
