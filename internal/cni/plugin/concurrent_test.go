// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/plugin"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
)

// concurrently requests two networks whose delegates pb and pc may overlap, with these extra keys.
func (f *fixture) concurrently(pb, pc []any) {
	f.conf["concurrentPlugins"] = []string{"pa", "pb", "pc"}
	f.nad("default", "neta", f.delegate("pb", append(pb, "cniVersion", "1.0.0", "result", result("1.0.0", "10.2.0.2/24"))...))
	f.nad("default", "netb", f.delegate("pc", append(pc, "cniVersion", "1.0.0", "result", result("1.0.0", "10.3.0.2/24"))...))
	f.pod(networks, "neta,netb")
}

// runBlocked starts a call, unblocks its delegates once ready is true, and returns its outcome. It runs
// in this process, so that the race detector sees it.
func (f *fixture) runBlocked(verb, what string, ready func() bool) answer {
	f.t.Helper()
	f.block(verb)
	cmd := f.command(verb)
	env := map[string]string{}
	for _, pair := range cmd.Env {
		name, value, _ := strings.Cut(pair, "=")
		env[name] = value
	}
	var stdout bytes.Buffer
	status := make(chan int, 1)
	go func() {
		status <- plugin.Main(plugin.Process{Getenv: func(name string) string { return env[name] }, Stdin: cmd.Stdin, Stdout: &stdout, Stderr: io.Discard})
	}()
	eventually.True(f.t, what, ready)
	f.unblock()
	return answer{status: <-status, stdout: stdout.String()}
}

// recorded returns a condition that holds once the record contains text.
func (f *fixture) recorded(text string) func() bool {
	return func() bool {
		b, _ := os.ReadFile(f.record())
		return bytes.Contains(b, []byte(text))
	}
}

// The networks finish in the opposite order, which would deadlock in sequence.
func TestConcurrentAddAndDel(t *testing.T) {
	f := newFixture(t)
	f.concurrently([]any{"block", f.block("ADD")}, []any{"block", f.block("DEL")})
	f.nad("default", "last", f.delegate("netf", "cniVersion", "1.0.0"))
	f.pod(networks, "neta,netb,last")
	wantAlone := func(a answer, first, last string) {
		t.Helper()
		e := f.events() // a start and an end per delegate
		require.Zero(t, a.status, a)
		require.Len(t, e, 8)
		require.Equal(t, first, e[0].Type)
		require.Equal(t, first, e[1].Type)
		require.Equal(t, last, e[6].Type)
		require.Equal(t, last, e[7].Type)
		f.calls()
	}
	wantAlone(f.runBlocked("ADD", "net2 to be attached", f.recorded(`"done","item":2`)), "pa", "netf")
	for i, a := range f.decoded().Attachments[1:3] {
		assert.Equal(t, fmt.Sprint("net", i+1), a.IfName)
		assert.Contains(t, string(a.Result), fmt.Sprintf("10.%d.0.2/24", i+2))
	}
	wantAlone(f.runBlocked("DEL", "net1 to be detached", f.recorded(`"undone","item":1`)), "netf", "pa")
	f.wantClean()
}

// The error is that of the first network, even if it fails last. The rollback is sequential.
func TestConcurrentRollback(t *testing.T) {
	f := newFixture(t)
	f.concurrently([]any{"block", f.block("ADD"), "fail", failOn(7, "ADD")}, []any{"fail", failOn(5, "ADD")})
	a := f.runBlocked("ADD", "net2 to fail", f.recorded(`"error":`))
	if !strings.Contains(a.stdout, `"code": 7`) || strings.Contains(a.stdout, "net2") {
		t.Errorf("got %+v", a)
	}
	f.seen = 6
	f.wantCalls("pc DEL net2", "pb DEL net1", "pa DEL eth0")
	f.wantClean()
}

// Killing one plugin spares the others, which hold the same lock. Its detached child dies afterwards.
func TestConcurrentKillSparesOthers(t *testing.T) {
	f := newFixture(t)
	f.concurrently([]any{"block", f.block("DEL")}, nil)
	f.nad("default", "netb", map[string]any{"cniVersion": "1.0.0", "plugins": []any{f.delegate("pc"), map[string]any{"type": "flood"}}})
	f.conf["concurrentPlugins"] = []string{"pb", "pc", "flood"}
	f.script("flood", `[ $CNI_COMMAND = ADD ] && exec echo '{"cniVersion":"1.0.0"}'
setsid sh -c 'echo $$ >pids; exec sleep 600' >/dev/null 2>&1 &
until [ -s pids ] && grep -q '"DEL".*"pb"' calls.jsonl; do sleep 0.01; done
exec cat /dev/zero`)
	f.ok("ADD")
	f.calls()
	a := f.runBlocked("DEL", "the plugin after the killed one", func() bool { return len(f.started()) >= 2 })
	if !strings.Contains(a.stdout, "output exceeds") || strings.Contains(a.stdout, "net1") {
		t.Errorf("got %+v", a)
	}
	if alive(f.pids()[0]) {
		t.Error("the detached child is still running")
	}
}

// script installs a shell script as a plugin that runs in the fixture's directory.
func (f *fixture) script(name, text string) {
	f.t.Helper()
	path := filepath.Join(f.conf["binDir"].(string), name)
	f.write(path, fmt.Sprintf("#!/bin/sh\nexport PATH=%q\ncd %q\ncat >/dev/null\n%s\n", os.Getenv("PATH"), f.dir, text))
	if err := os.Chmod(path, 0o755); err != nil {
		f.t.Fatal(err)
	}
}

// pids returns the process IDs that scripts wrote to the file "pids".
func (f *fixture) pids() (all []int) {
	b, _ := os.ReadFile(filepath.Join(f.dir, "pids"))
	for word := range strings.FieldsSeq(string(b)) {
		if pid, err := strconv.Atoi(word); err == nil {
			all = append(all, pid)
		}
	}
	return all
}

// Processes that closed the inherited lock can be found only by their recorded groups.
func TestDelKillsAllRecordedGroups(t *testing.T) {
	const child = `sh -c 'echo $$ >>pids; exec sleep 600'`
	for name, text := range map[string]string{
		"the plugins hold the lock": child + " 3<&- & wait",
		"nothing holds the lock":    "exec 3<&-; " + child + " & wait",
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.concurrently(nil, nil)
			for _, kind := range []string{"pb", "pc"} {
				f.script(kind, "[ $CNI_COMMAND = DEL ] && exit\n"+text)
			}
			add := f.command("ADD")
			if err := add.Start(); err != nil {
				t.Fatal(err)
			}
			eventually.True(t, "both plugins to have a child", func() bool { return len(f.pids()) == 2 })
			_ = add.Process.Kill()
			_ = add.Wait()
			f.ok("DEL")
			if slices.ContainsFunc(f.pids(), alive) {
				t.Errorf("one of the processes %v is still running", f.pids())
			}
			f.wantClean()
		})
	}
}

// Networks that each install a default route keep their order.
func TestCompetingRoutesKeepTheirOrder(t *testing.T) {
	f := newReal(t)
	f.conf["delegates"] = []any{f.bridge("defnet", "br0", "10.1.0.0/24")}
	f.nad("default", "neta", f.bridge("second", "br1", "10.2.0.0/24"))
	f.nad("default", "netb", f.bridge("third", "br2", "10.3.0.0/24"))
	f.pod(networks, "neta,netb")
	const order = "10.3.0.1 net2,10.2.0.1 net1,10.1.0.1 eth0"
	f.ok("ADD")
	f.wantDefault(kernel.IPv4, order)
	f.ok("DEL")
	f.conf["concurrentPlugins"] = []string{"bridge"}
	f.ok("ADD")
	f.wantDefault(kernel.IPv4, order)
	phases := f.journaled().Phases
	if !slices.IsSortedFunc(phases[:len(phases)-1], func(a, b journal.Phase) int { return a.Item - b.Item }) {
		t.Errorf("the attachments overlapped: %+v", phases)
	}
	f.ok("DEL")
	f.wantGone()
}
