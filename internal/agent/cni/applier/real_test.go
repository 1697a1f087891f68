// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package applier_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/agent/cni/applier"
	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
)

// hanging is a plugin whose DEL of an orphan blocks until the file DIR/go exists.
const hanging = `#!/bin/sh
cat > /dev/null
case $CNI_COMMAND in
ADD) echo '{"cniVersion":"1.0.0"}' ;;
DEL)
	case $CNI_CONTAINERID in
	orphan*)
		echo "begin $CNI_CONTAINERID" >> DIR/log
		until test -e DIR/go; do sleep 0.05; done
		echo "end $CNI_CONTAINERID" >> DIR/log
	esac
esac
`

// realNode is a node's state directory, with the real weft-cni and a plugin that hangs.
type realNode struct {
	t    *testing.T
	dir  string
	bin  string
	conf string // the published CNI config
}

func newRealNode(t *testing.T) *realNode {
	t.Helper()
	n := &realNode{t: t, dir: t.TempDir(), bin: filepath.Join(binaries.Weft(t, "weft-cni"), "weft-cni")}
	plugin := map[string]any{
		// One slot for ADD and one reserved for DEL.
		"type": "weft-cni", "stateDir": n.at("state"), "cniDir": n.at("multus"), "binDir": n.at("bin"), "confDir": n.at("conf.d"),
		"delegateLimit": 2, "delegates": []any{map[string]any{"cniVersion": "1.0.0", "name": "pods", "type": "hanging"}},
	}
	list := map[string]any{"name": "weft", "cniVersion": "1.0.0", "plugins": []any{plugin}}
	b, err := json.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	n.write("list", string(b), 0o600)
	plugin["name"], plugin["cniVersion"] = "weft", "1.0.0"
	if b, err = json.Marshal(plugin); err != nil {
		t.Fatal(err)
	}
	n.conf = string(b)
	n.write("bin/hanging", strings.ReplaceAll(hanging, "DIR", n.dir), 0o700)
	return n
}

func (n *realNode) at(path string) string { return filepath.Join(n.dir, path) }

func (n *realNode) write(path, text string, mode os.FileMode) {
	n.t.Helper()
	if err := os.MkdirAll(filepath.Dir(n.at(path)), 0o700); err != nil {
		n.t.Fatal(err)
	}
	if err := os.WriteFile(n.at(path), []byte(text), mode); err != nil {
		n.t.Fatal(err)
	}
}

// add runs a CNI ADD.
func (n *realNode) add(pod string) {
	n.t.Helper()
	n.write("netns/"+pod, "", 0o600)
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.bin)
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "CNI_COMMAND=ADD", "CNI_CONTAINERID=" + pod, "CNI_IFNAME=eth0", "CNI_NETNS=" + n.at("netns/"+pod),
		"CNI_PATH=" + n.at("bin"), "CNI_ARGS=K8S_POD_NAMESPACE=default;K8S_POD_NAME=" + pod + ";K8S_POD_UID=uid-" + pod,
	}
	cmd.Stdin = strings.NewReader(n.conf)
	if out, err := cmd.CombinedOutput(); err != nil {
		n.t.Fatalf("ADD of %s: %v\n%s", pod, err, out)
	}
}

// reboot rewrites a pod's record as if it came from a previous boot.
func (n *realNode) reboot(pod string) {
	n.t.Helper()
	store, err := journal.Open(n.at("state/attachments"), record.Kind)
	if err != nil {
		n.t.Fatal(err)
	}
	defer store.Close()
	rec, err := store.Acquire(n.t.Context(), journal.Key(pod+"-eth0"))
	if err != nil {
		n.t.Fatal(err)
	}
	in := rec.State().Intents[0]
	in.Boot = "the boot before"
	if err := rec.Begin(in); err != nil {
		n.t.Fatal(err)
	}
	if err := rec.Close(); err != nil {
		n.t.Fatal(err)
	}
}

// log returns the hanging plugin's log.
func (n *realNode) log() []string {
	n.t.Helper()
	b, err := os.ReadFile(n.at("log"))
	if err != nil && !os.IsNotExist(err) {
		n.t.Fatal(err)
	}
	return strings.Fields(strings.ReplaceAll(string(b), " ", ":"))
}

// startCleanup runs orphan cleanup until the test ends.
func (n *realNode) startCleanup() *applier.Applier {
	n.t.Helper()
	log := slog.New(slog.DiscardHandler)
	observer := recordwatch.New(n.at("state"), log)
	cleanup := applier.New(applier.Options{
		Runner:   applier.Plugin{Binary: n.bin, Conf: n.at("list")},
		Records:  observer,
		PodState: func(planner.PodRef) applier.PodState { return applier.PodExists },
	}, log)
	ctx, cancel := context.WithCancel(n.t.Context())
	var wg sync.WaitGroup
	for _, run := range []func(context.Context) error{observer.Run, cleanup.RunCleanup} {
		wg.Go(func() {
			if err := run(ctx); err != nil {
				n.t.Error(err)
			}
		})
	}
	n.t.Cleanup(func() {
		n.write("go", "", 0o600) // unblock the plugin even if the test failed
		cancel()
		wg.Wait()
	})
	return cleanup
}

// Orphans whose plugin hangs are cleaned up one at a time and do not block new pods.
func TestHangingCleanupDoesNotBlockPods(t *testing.T) {
	kerneltest.PrivateRun(t)
	n := newRealNode(t)
	names := []string{"orphan1", "orphan2", "orphan3"}
	for _, pod := range names {
		n.add(pod)
	}
	n.add("before") // records the host's namespaces for this boot
	for _, pod := range names {
		n.reboot(pod)
	}

	cleanup := n.startCleanup()
	eventually.True(t, "the first orphan's DEL", func() bool { return len(n.log()) > 0 })

	for i := range 4 {
		n.add(fmt.Sprintf("pod%d", i))
	}
	if got := n.log(); len(got) != 1 || !strings.HasPrefix(got[0], "begin:") {
		t.Errorf("while the first orphan's plugin hangs: %v", got)
	}

	n.write("go", "", 0o600)
	eventually.True(t, "the others", func() bool { return cleanup.CleanupCounts()["done"] == uint64(len(names)) })
	var want []string
	for _, line := range n.log() {
		if pod, ok := strings.CutPrefix(line, "begin:"); ok {
			want = append(want, "begin:"+pod, "end:"+pod) // nothing between the two
		}
	}
	if got := n.log(); len(got) != 2*len(names) || !slices.Equal(got, want) {
		t.Errorf("cleanups overlapped: %v", got)
	}
}
