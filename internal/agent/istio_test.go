// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build istio

package agent_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/logs/logstest"
)

// istioRig is a node with containerd's network library and Istio's installer. A recording delegate
// stands in for the istio-cni binary.
type istioRig struct {
	*rig
	installer, runtime string
}

// startIstio starts the installer. ready reports its readiness, and stop uninstalls Istio.
func (r *istioRig) startIstio(ownedFile ...string) (ready func() bool, stop func()) {
	r.t.Helper()
	image := r.t.TempDir()
	for name, text := range map[string]string{"account/token": "unused", "bin/istio-cni": `#!/bin/sh
[ $CNI_COMMAND != VERSION ] || exec echo '{"cniVersion":"1.1.0","supportedVersions":["0.3.1","0.4.0","1.0.0","1.1.0"]}'
echo $CNI_COMMAND >> ` + r.dir + `/istio-calls
exec jq -c '.prevResult // empty'
`} {
		path := filepath.Join(image, name)
		if err := os.Mkdir(filepath.Dir(path), 0o755); err != nil {
			r.t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			r.t.Fatal(err)
		}
	}

	log := &logstest.Buffer{}
	cmd := exec.Command(r.installer, append([]string{r.confDir(), r.binDir(), image}, ownedFile...)...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // Wait reports an early exit
		if err := cmd.Wait(); err != nil || r.t.Failed() {
			r.t.Errorf("Istio's installer: %v\n%s", err, log)
		}
	})
	r.t.Cleanup(stop)

	return func() bool {
		text := "\n" + log.String()
		return strings.LastIndex(text, "\nready\n") > strings.LastIndex(text, "\nunready\n")
	}, stop
}

// awaitMentions waits until a file in the configuration directory runs istio-cni the given number of times.
func (r *istioRig) awaitMentions(file string, want int) {
	r.t.Helper()
	r.await("the istio-cni entries in "+file+" number "+r.json(want), func() bool {
		return strings.Count(strings.ReplaceAll(r.read(filepath.Join(r.confDir(), file)), " ", ""), `"type":"istio-cni"`) == want
	})
}

// wantRuns starts and deletes a pod, and checks how often istio-cni ran for its ADD.
func (r *istioRig) wantRuns(want int, secondary bool) {
	r.t.Helper()
	r.write(r.dir+"/istio-calls", "")
	if out, err := exec.Command(r.runtime, r.confDir(), r.binDir(), r.dir+"/cache", r.netns, "web", "neta").CombinedOutput(); err != nil {
		r.t.Fatalf("start and stop a pod: %v\n%s", err, out)
	}
	got, calls := strings.Count(r.read(r.dir+"/istio-calls"), "ADD"), r.calls()
	if got != want || slices.Contains(calls, "pb ADD net1") != secondary {
		r.t.Errorf("istio-cni ran %d times beside %q; want %d times, and a secondary network: %t", got, calls, want, secondary)
	}
}

func (r *istioRig) removeWeft() {
	r.t.Helper()
	r.stop()
	if out, err := r.command("uninstall").CombinedOutput(); err != nil {
		r.t.Fatalf("uninstall: %v\n%s", err, out)
	}
}

// Istio's installer takes minutes to compile, so only "make e2e-full" runs this test.
func TestIstio(t *testing.T) {
	installer := runtimeLibrary{dir: "istio", modfile: "go.mod"}.build(t)
	runtime := runtimeLibrary{dir: "gocni", modfile: "go.mod"}.build(t)
	for name, scenario := range map[string]func(*istioRig){
		"installed after Weft":  (*istioRig).afterWeft,
		"installed before Weft": (*istioRig).beforeWeft,
		"with its own file":     (*istioRig).ownFile,
	} {
		t.Run(name, func(t *testing.T) {
			r := &istioRig{newRig(t), installer, runtime}
			r.installPlugin()
			r.server.Apply(r.pod("web", "neta"))
			scenario(r)
		})
	}
}

func (r *istioRig) afterWeft() {
	r.startReady()
	ready, stop := r.startIstio()
	r.await("Istio is ready", ready)
	r.wantRuns(1, true)
	r.removeWeft()
	r.wantRuns(1, false)
	// A restarted installer takes the entry over, and removes it when Istio is uninstalled.
	stop()
	ready, stop = r.startIstio()
	r.await("Istio is ready", ready)
	r.wantRuns(1, false)
	stop()
	r.wantRuns(0, false)
}

func (r *istioRig) beforeWeft() {
	ready, _ := r.startIstio()
	r.await("Istio is ready", ready)
	r.startReady()
	r.awaitMentions("00-weft.conflist", 1)
	r.wantRuns(1, true)
	r.removeWeft()
	r.wantRuns(1, false)
}

func (r *istioRig) ownFile() {
	r.startReady()
	_, stop := r.startIstio("02-istio-cni.conflist")
	r.awaitMentions("00-weft.conflist", 1)
	r.wantRuns(1, true)
	stop()
	r.awaitMentions("00-weft.conflist", 0)
	r.wantRuns(0, true)
	r.startIstio("02-istio-cni.conflist")
	r.awaitMentions("00-weft.conflist", 1)
	r.removeWeft()
	r.wantRuns(1, false)
}
