// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

const (
	confA = `{"cniVersion":"0.3.1","name":"a","plugins":[{"type":"pa","mtu":1450.0}]}`
	confB = `{"cniVersion":"0.4.0","name":"b","type":"pb"}`
)

// node is a configuration directory and a Publisher driven by a fake clock.
type node struct {
	*testing.T
	dir  string
	opts conflist.Options
	log  bytes.Buffer
	pub  *conflist.Publisher
	now  time.Time
}

func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{T: t, dir: filepath.Join(t.TempDir(), "net.d"), now: time.Unix(1000, 0)}
	if err := os.Mkdir(n.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	n.opts = conflist.Options{ConfDir: n.dir, ConfName: "00-weft.conflist", AgentSocket: "/run/weft/agent.sock"}
	n.start()
	return n
}

// start simulates an agent restart.
func (n *node) start() {
	n.Helper()
	pub, err := conflist.New(n.opts, slog.New(slog.NewTextHandler(&n.log, nil)))
	if err != nil {
		n.Fatal(err)
	}
	n.pub = pub
}

func (n *node) at(name string) string { return filepath.Join(n.dir, name) }

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *node) write(name, text string) {
	n.Helper()
	n.must(os.WriteFile(n.at(name), []byte(text), 0o644))
}

// pass advances the clock and reconciles.
func (n *node) pass(after time.Duration) conflist.Status {
	n.Helper()
	n.now = n.now.Add(after)
	if next := n.pub.Pass(n.now); next <= 0 {
		n.Fatalf("next reconcile in %v", next)
	}
	return n.pub.Status()
}

// own reads the published file, which must be valid.
func (n *node) own() conflist.Published {
	n.Helper()
	b, err := os.ReadFile(n.at("00-weft.conflist"))
	if err != nil {
		n.Fatal(err)
	}
	if _, err := libcni.ConfListFromBytes(b); err != nil {
		n.Fatalf("libcni refuses %q: %v", b, err)
	}
	p, err := conflist.Read(b)
	if err != nil {
		n.Fatal(err)
	}
	return p
}

// want checks the published conf and the status after it.
func (n *node) want(st conflist.Status, file, primary string, primaryErr error) {
	n.Helper()
	p := n.own()
	assert.Equal(n, primary, string(p.Primary))
	assert.Equal(n, n.at(file), p.PrimaryConf)
	assert.True(n, st.Published, "status %+v", st)
	assert.NoError(n, st.Err)
	assert.ErrorIs(n, st.PrimaryErr, primaryErr) // nil matches only nil
}

func (n *node) absent() {
	n.Helper()
	if _, err := os.Lstat(n.at("00-weft.conflist")); !errors.Is(err, os.ErrNotExist) {
		n.Fatalf("published: %v", err)
	}
}

func TestNothingBeforeAllow(t *testing.T) {
	n := newNode(t)
	n.write("10-a.conflist", confA)
	st := n.pass(0)
	assert.False(t, st.Published, "st.Published")
	assert.NoError(t, st.PrimaryErr)
	assert.NoError(t, st.Err)
	assert.Equal(t, n.at("10-a.conflist"), st.Primary)
	n.absent()
	n.pub.Allow()
	n.want(n.pass(time.Second), "10-a.conflist", confA, nil)
	info, err := os.Stat(n.at("00-weft.conflist"))
	n.must(err)
	assert.EqualValues(t, 0o600, info.Mode())
	assert.Contains(t, n.log.String(), "published the CNI configuration")
}

func TestEarlyPublishingLeavesTheNodeToMultus(t *testing.T) {
	n := newNode(t)
	n.write("10-a.conflist", confA)
	n.write("00-multus.conf", `{"cniVersion":"1.0.0","name":"multus-cni-network","type":"multus-shim"}`)
	n.pub.AllowEarly()
	n.pass(0)
	n.absent()

	n.must(os.Remove(n.at("00-multus.conf")))

	n.want(n.pass(time.Second), "10-a.conflist", confA, nil)
}

// The last valid primary stays in use while its file is incomplete, invalid or missing.
func TestPrimaryChanges(t *testing.T) {
	n := newNode(t)
	n.pub.Allow()
	st := n.pass(0)
	if !errors.Is(st.PrimaryErr, conflist.ErrNone) || st.Published {
		t.Errorf("status of an empty directory: %+v", st)
	}
	n.absent()
	n.write("10-a.conflist", confA)
	n.write("87-podman.conflist", confB)
	n.want(n.pass(time.Second), "10-a.conflist", confA, nil)
	for _, broken := range []string{"", confA[:20], `{}`, `{"name":"a","plugins":[]}`, "\x00"} {
		n.write("10-a.conflist", broken)
		n.want(n.pass(time.Hour), "10-a.conflist", confA, conflist.ErrBroken)
	}
	n.write("10-a.conflist", `{"cniVersion":"0.3.1","name":"a","plugins":[{"type":"pa"},{"type":"weft-cni"}]}`)
	n.want(n.pass(time.Hour), "10-a.conflist", confA, conflist.ErrNested)
	const changed = `{"cniVersion":"0.3.1","name":"a","plugins":[{"type":"pa"},{"type":"portmap","capabilities":{"portMappings":true}}]}`
	n.write("10-a.conflist", changed)
	n.want(n.pass(time.Second), "10-a.conflist", changed, nil)
	n.must(os.Remove(n.at("87-podman.conflist")))
	n.must(os.Remove(n.at("10-a.conflist")))
	n.want(n.pass(time.Hour), "10-a.conflist", changed, conflist.ErrGone)
	n.write("10-a.conflist", confA)
	n.want(n.pass(time.Second), "10-a.conflist", confA, nil)
}

// A file that sorts first becomes the primary at once. A later file has to wait, because the earlier
// one may be in the middle of a rewrite.
func TestAnotherPrimary(t *testing.T) {
	n := newNode(t)
	n.pub.Allow()
	n.write("10-a.conflist", confA[:10])
	n.write("20-b.conf", confB)
	if st := n.pass(0); st.Published || st.PrimaryErr == nil {
		t.Errorf("status %+v", st)
	}
	n.absent()
	n.write("10-a.conflist", confA)
	n.want(n.pass(time.Second), "10-a.conflist", confA, nil)

	n.write("05-b.conf", confB)
	n.want(n.pass(time.Second), "05-b.conf", confB, nil)
	if !strings.Contains(n.log.String(), "primary="+n.at("05-b.conf")+" before="+n.at("10-a.conflist")+" others=2") {
		t.Errorf("log:\n%s", &n.log)
	}
	n.must(os.Rename(n.at("05-b.conf"), n.at("05-b.conf.bak")))
	n.want(n.pass(time.Second), "05-b.conf", confB, conflist.ErrGone)
	n.want(n.pass(time.Second), "05-b.conf", confB, conflist.ErrGone)
	n.must(os.Rename(n.at("05-b.conf.bak"), n.at("05-b.conf"))) // back before the delay expires
	n.want(n.pass(time.Minute), "05-b.conf", confB, nil)
	n.must(os.Remove(n.at("05-b.conf")))
	n.want(n.pass(time.Second), "05-b.conf", confB, conflist.ErrGone)
	n.want(n.pass(time.Minute), "10-a.conflist", confA, nil)
}

// A flapping file neither blocks a stable candidate nor floods the log.
func TestPrimaryThatFlaps(t *testing.T) {
	n := newNode(t)
	n.pub.Allow()
	n.write("05-x.conflist", confA)
	n.pass(0)

	n.must(os.Remove(n.at("05-x.conflist")))
	n.write("20-b.conflist", confB)

	const confC = `{"cniVersion":"0.4.0","name":"c","type":"pc"}`
	flap := func(i int) {
		if i%2 == 0 {
			n.write("10-a.conflist", confC)
		} else {
			n.must(os.Remove(n.at("10-a.conflist")))
		}
		n.pass(250 * time.Millisecond)
	}

	for i := range 12 { // 3 s
		flap(i)
		if p := n.own(); p.PrimaryConf != n.at("05-x.conflist") {
			t.Fatalf("%s after %d passes", p.PrimaryConf, i+1)
		}
	}
	for i := range 4 {
		flap(i)
	}
	if p := n.own(); p.PrimaryConf == n.at("05-x.conflist") {
		t.Errorf("%s after 4 s", p.PrimaryConf)
	}

	// Once the first file is the primary, its flapping causes no new selection.
	for i := range 472 { // 2 minutes all in all
		flap(i)
	}
	n.want(n.pub.Status(), "10-a.conflist", confC, conflist.ErrGone)
	for what, most := range map[string]int{"selected the primary": 3, "found a CNI configuration problem": 6, "resolved a": 6} {
		if got := strings.Count(n.log.String(), what); got == 0 && most > 3 || got > most {
			t.Errorf("%d times %q", got, what)
		}
	}

	// A suppressed error is logged later if it persists.
	n.log.Reset()
	n.pass(2 * time.Second)
	n.write("10-a.conflist", confC)
	n.pass(time.Second)
	n.must(os.Remove(n.at("20-b.conflist")))
	n.must(os.Remove(n.at("10-a.conflist")))
	for range 12 {
		n.pass(10 * time.Second)
	}
	if got := n.log.String(); !strings.Contains(got, "found a CNI configuration problem") {
		t.Errorf("a persistent error was not logged: %s", got)
	}
}

// The file is restored after another program removes, renames, empties or replaces it.
func TestRestore(t *testing.T) {
	n := newNode(t)
	n.pub.Allow()
	n.write("10-a.conflist", confA)
	own := n.at("00-weft.conflist")
	n.pass(0)

	damage := []func() error{
		func() error { return os.Remove(own) },
		func() error { return os.Rename(own, own+".cilium_bak") },
		func() error { return os.Truncate(own, 0) },
		func() error { return os.WriteFile(own, []byte(confB), 0o644) },
		func() error { return appendPlugin(own, `{"type":"multus"}`) },
		func() error { return appendPlugin(own, `{"name":"no type"}`) },
		func() error { return appendPlugin(own, `{"type":"dir/plugin"}`) },
		func() error { return errors.Join(os.Remove(own), os.Symlink(n.at("10-a.conflist"), own)) },
		func() error { return errors.Join(os.Remove(own), syscall.Mkfifo(own, 0o600)) },
	}
	for i, f := range damage {
		n.must(f())
		st := n.pass(time.Hour)
		n.want(st, "10-a.conflist", confA, nil)
		if st.Restored != uint64(i+1) {
			t.Errorf("restored %d times, want %d", st.Restored, i+1)
		}
	}
	if got := strings.Count(n.log.String(), "restored the CNI configuration"); got != len(damage) {
		t.Errorf("%d restores in the log", got)
	}

	// Restoring backs off against a persistent writer.
	passes := 0
	for range 200 {
		n.must(os.WriteFile(own, []byte(confB), 0o600))
		before := n.pub.Status().Restored
		if st := n.pass(500 * time.Millisecond); st.Restored > before {
			passes++
		} else if st.Err == nil || st.Published {
			t.Fatalf("status of a conf that another tool holds: %+v", st)
		}
	}
	if passes < 5 || passes > 20 {
		t.Errorf("restored %d times in 100 s", passes)
	}
}

// A Weft or Multus file is never the primary. A file that sorts before Weft's is reported.
func TestOwnOutput(t *testing.T) {
	n := newNode(t)
	n.pub.Allow()
	n.write("10-a.conflist", confA)
	n.pass(0)
	b, err := os.ReadFile(n.at("00-weft.conflist"))
	n.must(err)
	n.write("05-x.conflist", string(b))
	n.write("06-multus.conf", `{"cniVersion":"0.3.1","name":"multus-cni-network","type":"multus","delegates":[`+confA+`]}`)
	n.want(n.pass(time.Minute), "10-a.conflist", confA, nil)
	n.must(os.Remove(n.at("10-a.conflist")))
	n.want(n.pass(time.Minute), "10-a.conflist", confA, conflist.ErrGone)
	n.write("10-a.conflist", confA)
	n.must(os.Rename(n.at("06-multus.conf"), n.at("00-multus.conf")))
	st := n.pass(time.Minute)
	assert.True(t, st.Published, "st.Published")
	assert.NoError(t, st.PrimaryErr)
	assert.ErrorContains(t, st.Err, "00-multus.conf")
	assert.Equal(t, confA, string(n.own().Primary))
}

// Equal bytes are not written.
func TestUntouched(t *testing.T) {
	n := newNode(t)
	n.pub.Allow()
	n.write("10-a.conflist", confA)
	n.pass(0)
	before, err := os.Stat(n.at("00-weft.conflist"))
	n.must(err)
	same := func() {
		t.Helper()
		after, err := os.Stat(n.at("00-weft.conflist"))
		n.must(err)
		if !os.SameFile(before, after) || !before.ModTime().Equal(after.ModTime()) {
			t.Error("written again")
		}
	}
	n.write("10-a.conflist", confA+"\n")
	n.pass(time.Minute)
	same()
	n.start()
	n.pass(time.Minute)
	n.pub.Allow()
	if st := n.pass(time.Minute); !st.Published || st.Restored != 0 {
		t.Errorf("status %+v", st)
	}
	same()
}

// The published file carries the last valid primary across restarts.
func TestRestart(t *testing.T) {
	n := newNode(t)
	n.pub.Allow()
	n.write("10-a.conflist", confA)
	n.pass(0)

	n.must(os.Remove(n.at("10-a.conflist")))
	n.write("20-b.conf", confB[:10])
	n.start()
	n.want(n.pass(time.Minute), "10-a.conflist", confA, conflist.ErrGone)

	// Before Allow, the file is restored but not updated.
	n.must(os.Rename(n.at("00-weft.conflist"), n.at("00-weft.conflist.cilium_bak")))
	n.want(n.pass(time.Minute), "10-a.conflist", confA, conflist.ErrGone)

	n.write("10-a.conflist", confB)
	if n.want(n.pass(time.Minute), "10-a.conflist", confA, nil); n.pub.Status().Restored != 1 {
		t.Errorf("status %+v", n.pub.Status())
	}

	n.must(os.Remove(n.at("10-a.conflist")))
	// New options apply even if only the embedded primary is left.
	n.opts.Extra = map[string]json.RawMessage{"namespaceIsolation": json.RawMessage("true")}
	n.start()
	n.pub.Allow()
	n.want(n.pass(time.Minute), "10-a.conflist", confA, conflist.ErrGone)
	b, err := os.ReadFile(n.at("00-weft.conflist"))
	n.must(err)
	if !bytes.Contains(b, []byte(`"namespaceIsolation": true`)) {
		t.Errorf("published %s", b)
	}

	// A truncated file is not adopted.
	n.write("00-weft.conflist", string(b[:len(b)/2]))
	n.start()
	if st := n.pass(time.Minute); st.Published {
		t.Errorf("status of a torn conf: %+v", st)
	}

	n.write("10-a.conflist", confA)
	n.pub.Allow()
	n.want(n.pass(time.Minute), "10-a.conflist", confA, nil)
}

// With PrimaryConf set, no other file is considered.
func TestNamedPrimary(t *testing.T) {
	n := newNode(t)
	elsewhere := filepath.Join(t.TempDir(), "cni.conf")
	n.opts.PrimaryConf = elsewhere
	n.start()
	n.pub.Allow()
	n.write("10-a.conflist", confA)
	if st := n.pass(0); !errors.Is(st.PrimaryErr, conflist.ErrGone) || st.Published {
		t.Errorf("status %+v", st)
	}
	n.must(os.WriteFile(elsewhere, []byte(`{"name":"weft","type":"x"}`), 0o600))
	if st := n.pass(time.Hour); st.PrimaryErr == nil || st.Published {
		t.Errorf("status %+v", st)
	}
	n.must(os.WriteFile(elsewhere, []byte(confB), 0o600))
	if st := n.pass(time.Second); !st.Published || st.Primary != elsewhere || string(n.own().Primary) != confB {
		t.Errorf("status %+v", st)
	}
}

// The directory may appear late or be replaced. Symlinks and subdirectories are treated as libcni
// treats them.
func TestDirectory(t *testing.T) {
	n := newNode(t)
	n.must(os.Remove(n.dir))
	n.pub.Allow()
	if st := n.pass(0); !errors.Is(st.PrimaryErr, os.ErrNotExist) || st.Published {
		t.Errorf("status %+v", st)
	}
	n.must(os.Mkdir(n.dir, 0o755))
	n.must(os.Mkdir(n.at("05-dir.conf"), 0o755))
	n.must(os.Mkdir(n.at("a"), 0o755))
	n.write("a/10-chained.conf", `{"type":"pc"}`)
	n.must(os.Symlink(n.at("real"), n.at("10-a.conflist")))
	n.write("real", confA)
	const chained = `{"cniVersion":"0.3.1","name":"a","plugins":[{"type":"pa","mtu":1450.0},{"type":"pc"}]}`
	n.want(n.pass(time.Minute), "10-a.conflist", chained, nil)
	n.must(os.RemoveAll(n.dir))
	if st := n.pass(time.Minute); st.Published || st.Err == nil || !errors.Is(st.PrimaryErr, os.ErrNotExist) {
		t.Errorf("status %+v", st)
	}
	n.must(os.Mkdir(n.dir, 0o755))
	n.want(n.pass(time.Hour), "10-a.conflist", chained, conflist.ErrGone)
}

// Publishing recovers from a full disk.
func TestFullDisk(t *testing.T) {
	kerneltest.Need(t)
	n := newNode(t)
	n.must(syscall.Mount("tmpfs", n.dir, "tmpfs", 0, "size=64k,mode=0755"))
	t.Cleanup(func() { _ = syscall.Unmount(n.dir, syscall.MNT_DETACH) })
	n.pub.Allow()
	n.write("10-a.conflist", confA)
	fill := func() {
		t.Helper()
		err := os.WriteFile(n.at("filler"), make([]byte, 1<<20), 0o600)
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("fill: %v", err)
		}
	}

	fill()
	st := n.pass(0)
	if st.Published || !errors.Is(st.Err, syscall.ENOSPC) {
		t.Errorf("status %+v", st)
	}
	n.absent()

	n.must(os.Remove(n.at("filler")))
	n.want(n.pass(time.Second), "10-a.conflist", confA, nil)

	n.write("10-a.conflist", confB)
	fill()
	st = n.pass(time.Second)
	if p := n.own(); !errors.Is(st.Err, syscall.ENOSPC) || !st.Published || string(p.Primary) != confA {
		t.Errorf("status %+v, primary %q", st, p.Primary)
	}

	n.must(os.Remove(n.at("filler")))
	n.want(n.pass(time.Second), "10-a.conflist", confB, nil)
	names, err := filepath.Glob(n.at(".*"))
	if n.must(err); len(names) > 0 {
		t.Errorf("left %v", names)
	}
}

// A failed write waits for the retry delay, however many events arrive.
func TestPauseAfterAFailedWrite(t *testing.T) {
	n := newNode(t)
	n.write("10-a.conflist", confA)
	n.must(os.Mkdir(n.at("00-weft.conflist"), 0o755)) // no file can be renamed to it
	n.pub.Allow()
	long := time.Unix(1, 0)
	tries := 0
	for range 40 { // 10 s
		n.must(os.Chtimes(n.dir, long, long))
		if st := n.pass(250 * time.Millisecond); st.Err == nil || st.Published {
			t.Fatalf("status %+v", st)
		}
		info, err := os.Stat(n.dir)
		if n.must(err); !info.ModTime().Equal(long) {
			tries++
		}
	}
	if tries != 10 {
		t.Errorf("%d tries in 10 s", tries)
	}
	if lines := strings.Count(n.log.String(), "found a CNI configuration problem"); lines != 1 {
		t.Errorf("logged %d times: %s", lines, &n.log)
	}
	n.must(os.Remove(n.at("00-weft.conflist")))
	n.want(n.pass(time.Second), "10-a.conflist", confA, nil)
	// An earlier failure does not delay later writes.
	n.write("10-a.conflist", confB)
	n.want(n.pass(0), "10-a.conflist", confB, nil)
}

// Subscribers are notified of status changes only.
func TestNotify(t *testing.T) {
	n := newNode(t)
	notified := 0
	n.pub.Notify(func() { notified++; n.pub.Status() })
	for i, step := range []struct {
		do       func()
		notified int
	}{
		{func() {}, 1}, // nothing there
		{func() {}, 1},
		{func() { n.write("10-a.conflist", confA) }, 2},
		{n.pub.Allow, 3},
		{func() {}, 3},
		{func() { n.write("10-a.conflist", "") }, 4},
		{func() { n.must(os.Remove(n.at("00-weft.conflist"))) }, 5},
	} {
		step.do()
		n.pass(time.Minute)
		if notified != step.notified {
			t.Errorf("step %d: notified %d times, want %d", i, notified, step.notified)
		}
	}
	if s := n.pub.Status(); !s.Published || s.Primary != n.at("10-a.conflist") || !errors.Is(s.PrimaryErr, conflist.ErrBroken) {
		t.Errorf("status %+v", s)
	}
}
