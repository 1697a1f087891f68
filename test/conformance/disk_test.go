// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package conformance_test

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	. "github.com/weftnet/weft/test/conformance"
	"github.com/weftnet/weft/test/crash/ptrace"
)

// A shortage is what a full disk lacks.
type shortage struct{ blocks, inodes bool }

// diskFaults returns the ways in which a disk fills up. It stays full from the first call that it refuses.
func diskFaults() map[string]shortage {
	return map[string]shortage{
		"no blocks":           {blocks: true},
		"no inodes":           {inodes: true},
		"no blocks or inodes": {blocks: true, inodes: true},
	}
}

// TestFullDisk injects ENOSPC at each system call that needs disk space, once and persistently. ADD must either succeed
// completely or roll back with code 101. DEL and GC must detach the pod even on a full disk.
func TestFullDisk(t *testing.T) {
	needTracer(t, New(t, Manifests).Bin)
	t.Run("ADD", func(t *testing.T) { diskRow{verb: "ADD"}.failEachCall(t, shortage{blocks: true, inodes: true}) })

	for _, row := range []diskRow{
		{"a recorded pod", "DEL", []diskStep{(*disk).add}},
		{"a pod that Multus attached", "DEL", []diskStep{(*disk).attachWithMultus}},
		{"a repeated DEL", "DEL", []diskStep{(*disk).add, (*disk).del}},
		{"a recorded pod", "GC", []diskStep{(*disk).add, (*disk).unlist}},
		{"a pod that Multus attached", "GC", []diskStep{(*disk).attachWithMultus, (*disk).unlist}},
	} {
		for name, lack := range diskFaults() {
			t.Run(row.verb+"/"+row.name+"/"+name, func(t *testing.T) { row.failEachCall(t, lack) })
		}
	}
}

// diskRow is one call of weft-cni, with the steps that precede it.
type diskRow struct {
	name, verb string
	before     []diskStep
}

type diskStep func(*disk, *testing.T)

func (row diskRow) prepare(t *testing.T, lack shortage) *disk {
	t.Helper()
	d := newDisk(t)
	d.lack = lack
	for _, step := range row.before {
		step(d, t)
	}
	return d
}

func (row diskRow) failEachCall(t *testing.T, lack shortage) {
	t.Helper()
	whole := row.prepare(t, lack)
	whole.run(t, row.verb, nil)
	if lack.blocks && lack.inodes {
		require.NotZero(t, whole.calls, "the number of calls that need disk space")
	}

	for n := 1; n <= whole.calls; n++ {
		t.Run(fmt.Sprint("from call ", n), func(t *testing.T) { row.prepare(t, lack).check(t, row.verb, n, true) })
		if lack.blocks && lack.inodes { // this covers the calls of the other shortages
			t.Run(fmt.Sprint("only call ", n), func(t *testing.T) { row.prepare(t, lack).check(t, row.verb, n, false) })
		}
	}
}

// Multus' cache file is then all that names the pod's networks.
func TestFailedDelOnAFullDiskKeepsMultusCache(t *testing.T) {
	needTracer(t, New(t, Manifests).Bin)
	for name, lack := range diskFaults() {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			d.lack = lack
			d.cacheOfMultus(t, failsOneDel)

			o := d.run(t, "DEL", func(int) bool { return true })

			assert.NotZero(t, o.Status, "the exit status of the first DEL")
			assert.FileExists(t, d.At("multus/cid1"))
			d.del(t)
			assert.Empty(t, d.left())
		})
	}
}

// The third DEL reports success, and has no inode for the mark that makes the sweep retry it.
func TestCleanupThatFailedWithoutInodesIsRetried(t *testing.T) {
	needTracer(t, New(t, Manifests).Bin)
	d := newDisk(t)
	d.lack = shortage{inodes: true}
	d.NAD("default/neta", `{"cniVersion":"1.0.0","type":"pb","fail":{"DEL":{"code":5,"msg":"broken","times":3}}}`, nil)
	d.add(t)

	var last Outcome
	for range 3 {
		last = d.run(t, "DEL", func(int) bool { return true })
	}
	require.Zero(t, last.Status, last.Stdout)
	require.NotEmpty(t, d.held(t))

	require.Zero(t, d.Call("DEL", "CNI_CONTAINERID=other").Status)
	assert.Empty(t, d.left())
}

// needTracer skips the test if ptrace is unavailable, except in CI.
func needTracer(t *testing.T, bin string) {
	t.Helper()
	if err := ptrace.Probe(t.Context(), bin, []string{"weft-cni"}); err != nil {
		if os.Getenv("WEFT_CI") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
}

// disk is a Rig that can inject file system errors.
type disk struct {
	*Rig
	lack  shortage
	calls int      // system calls that needed space
	hit   []string // those that were failed
}

func newDisk(t *testing.T) *disk {
	t.Helper()
	d := &disk{Rig: New(t, Manifests), lack: shortage{blocks: true, inodes: true}}
	d.Pod("default", "pod-a", "uid-1", map[string]string{NetworksAnnotation: "neta,other/netb"}, nil)
	return d
}

func (d *disk) add(t *testing.T) {
	t.Helper()
	if o := d.Call("ADD"); o.Status != 0 {
		t.Fatal(o.Stdout)
	}
}

func (d *disk) del(t *testing.T) {
	t.Helper()
	o := d.Call("DEL")
	require.Zero(t, o.Status, o.Stdout)
}

// unlist makes the runtime's list for GC omit the pod.
func (d *disk) unlist(*testing.T) { d.Set(`{"cniVersion":"1.1.0","cni.dev/valid-attachments":[]}`) }

// attachWithMultus leaves what Multus leaves for a pod, on a node where Weft has never run an ADD.
func (d *disk) attachWithMultus(t *testing.T) {
	t.Helper()
	d.cacheOfMultus(t, "")
}

// failsOneDel is a value of cacheOfMultus' keys.
const failsOneDel = `,"fail":{"DEL":{"code":5,"msg":"broken","times":1}}`

// cacheOfMultus is attachWithMultus with further keys for the secondary network's plugin.
func (d *disk) cacheOfMultus(t *testing.T, keys string) {
	t.Helper()
	type entry struct {
		Name          string
		IfnameRequest string
		Bytes         []byte
	}
	text, err := json.Marshal([]entry{
		{Name: "defnet", Bytes: []byte(d.Expand(`{"cniVersion":"1.0.0","name":"defnet","type":"pa"}`))},
		{Name: "default/neta", IfnameRequest: "net1", Bytes: []byte(d.Expand(`{"cniVersion":"1.0.0","name":"neta","type":"pb"` + keys + `}`))},
	})
	require.NoError(t, err)

	d.Write("multus/cid1", string(text))
	d.Write("hold/cid1-eth0-pa", "")
	d.Write("hold/cid1-net1-pb", "")
}

// left is Left with Multus' cache file.
func (d *disk) left() []string {
	left := d.Left()
	if _, err := os.Stat(d.At("multus/cid1")); err == nil {
		left = append(left, "multus/cid1")
	}
	return left
}

func (d *disk) check(t *testing.T, verb string, n int, stays bool) {
	t.Helper()
	o := d.run(t, verb, func(call int) bool { return call == n || stays && call > n })
	defer func() {
		if t.Failed() {
			t.Logf("refused %q; %s: exit status %d\n%s\n%s", d.hit, verb, o.Status, o.Stdout, o.Stderr)
		}
	}()
	held := d.held(t)

	switch {
	case o.Status == 0 && verb == "ADD":
		if len(held) != 3 {
			t.Errorf("ADD succeeded, and delegates hold %q", held)
		}
		before := len(d.Events())
		if again := d.Call("ADD"); again.Status != 0 || again.Stdout != o.Stdout || len(d.Events()) > before {
			t.Errorf("ADD again: %s, calls %+v", again.Stdout, d.Events()[before:])
		}
	case verb == "ADD":
		if o.Error.Code != cnierr.State || !strings.Contains(o.Error.Msg, "no space left on device") {
			t.Errorf("ADD returned %d %q, want 101 and that no space is left", o.Error.Code, o.Error.Msg)
		}
		d.undone(t)
		fallthrough
	default:
		if len(held) > 0 {
			t.Errorf("after %s delegates hold %q", verb, held)
		}
		if verb != "ADD" && o.Status != 0 {
			t.Errorf("%s failed on a full disk: %s", verb, o.Stdout)
		}
	}

	// With space available again, a DEL and the sweep in the next call clean up.
	for range 2 {
		if del := d.Call("DEL"); del.Status != 0 {
			t.Errorf("DEL after freeing space: %s", del.Stdout)
		}
	}
	if left := d.left(); len(left) > 0 {
		t.Errorf("left after DEL: %q", left)
	}
}

// TestSmallDisk uses a small tmpfs, which also produces short writes.
func TestSmallDisk(t *testing.T) {
	kerneltest.Need(t)
	const most = 40
	page := os.Getpagesize()
	failed := 0

	for pages := 1; pages <= most; pages++ {
		d := newDisk(t)
		// Large networks make the record span several pages.
		for _, name := range []string{"default/neta", "other/netb"} {
			d.NAD(name, `{"cniVersion":"1.0.0","type":"pb","x":"`+strings.Repeat("x", page*3/2)+`"}`, nil)
		}
		d.Set(`{"delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa","result":{"cniVersion":"1.0.0","dns":{"domain":"` + strings.Repeat("y", page) + `"}}}]}`)
		must(t, os.Mkdir(d.At("state"), 0o700))
		must(t, syscall.Mount("tmpfs", d.At("state"), "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", pages*page)))
		t.Cleanup(func() { must(t, syscall.Unmount(d.At("state"), syscall.MNT_DETACH)) })

		o := d.Call("ADD")
		if o.Status != 0 {
			failed++
			if o.Error.Code != cnierr.State {
				t.Errorf("%d pages: ADD returned %s", pages, o.Stdout)
			}
			d.undone(t)
			if held := d.held(t); len(held) > 0 {
				t.Errorf("%d pages: delegates hold %q", pages, held)
			}
		}

		if del := d.Call("DEL"); del.Status != 0 {
			t.Errorf("%d pages: DEL returned %s", pages, del.Stdout)
		}
		if left := d.Left(); len(left) > 0 {
			t.Errorf("%d pages: left %q", pages, left)
		}
		if o.Status == 0 {
			if failed < 3 {
				t.Errorf("only %d disks were too small", failed)
			}
			return
		}
	}
	t.Errorf("no disk of up to %d pages was large enough", most)
}

// undone checks that every ADD that began was followed by a DEL.
func (d *disk) undone(t *testing.T) {
	t.Helper()
	open := map[string]bool{}
	for _, c := range d.Events() {
		switch key := c.Type + " " + c.IfName; {
		case c.Command == "ADD" && !c.End:
			open[key] = true
		case c.Command == "DEL" && c.End:
			delete(open, key)
		}
	}
	for key := range open {
		t.Errorf("ADD of %s was not followed by a DEL", key)
	}
}

func (d *disk) held(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(d.Left(), func(path string) bool { return !strings.HasPrefix(path, "hold/") })
}

// run traces weft-cni. full decides whether the n-th call that needs space fails.
func (d *disk) run(t *testing.T, verb string, full func(n int) bool) Outcome {
	t.Helper()
	d.calls = 0
	return d.trace(t, verb, func(c ptrace.Call) syscall.Errno {
		if !d.needsSpace(c) {
			return 0
		}
		d.calls++
		if full == nil || !full(d.calls) {
			return 0
		}
		d.hit = append(d.hit, strings.TrimPrefix(c.String(), d.Dir))
		return syscall.ENOSPC
	})
}

// trace runs weft-cni and lets fail inject an error into each system call.
func (d *disk) trace(t *testing.T, verb string, fail func(ptrace.Call) syscall.Errno) Outcome {
	t.Helper()
	cmd := d.Command(verb)
	conf, err := json.Marshal(d.Conf)
	if err != nil {
		t.Fatal(err)
	}
	d.Write("stdin", string(conf))
	var files []*os.File
	for i, name := range []string{"stdin", "stdout", "stderr"} {
		flags := os.O_RDWR | os.O_CREATE | os.O_TRUNC
		if i == 0 {
			flags = os.O_RDONLY
		}
		f, err := os.OpenFile(d.At(name), flags, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		files = append(files, f)
	}

	out, err := ptrace.Run(t.Context(), ptrace.Command{
		Path:  cmd.Path,
		Args:  cmd.Args,
		Env:   cmd.Env,
		Dir:   cmd.Dir,
		Files: files,
		Fail:  fail,
	})
	if err != nil {
		t.Fatal(err)
	}
	if !out.Status.Exited() {
		t.Fatalf("%s: status %#x", verb, uint32(out.Status))
	}

	o := Outcome{Status: out.Status.ExitStatus(), Stdout: d.read(t, "stdout"), Stderr: d.read(t, "stderr")}
	if o.Status != 0 {
		if err := json.Unmarshal([]byte(o.Stdout), &o.Error); err != nil {
			t.Fatalf("no CNI error: %v: %s", err, o.Stdout)
		}
	}
	return o
}

// needsSpace reports whether c needs what the state directory's disk lacks.
func (d *disk) needsSpace(c ptrace.Call) bool {
	if !strings.HasPrefix(c.Path, d.At("state")) {
		return false
	}
	switch c.Name {
	case "mkdirat", "mkdir":
		return true
	case "write", "writev", "pwrite64", "fsync", "fdatasync", "fallocate", "linkat":
		return d.lack.blocks
	case "symlinkat":
		return d.lack.inodes
	case "openat":
		_, err := os.Lstat(c.Path)
		return d.lack.inodes && c.Flags&syscall.O_CREAT != 0 && os.IsNotExist(err)
	default:
		return false
	}
}

func (d *disk) read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(d.At(name))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
