// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/eventually"
)

// run runs a Publisher until the returned function is called.
func run(t *testing.T, p *conflist.Publisher) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	t.Cleanup(stop)
	return stop
}

func (n *node) holds(primary string) func() bool {
	return func() bool {
		b, err := os.ReadFile(n.at("00-weft.conflist"))
		if err != nil {
			return false
		}
		p, err := conflist.Read(b)
		return err == nil && string(p.Primary) == primary
	}
}

// Changes are detected by inotify: the next rescan is an hour away.
func TestRunSeesChanges(t *testing.T) {
	n := newNode(t)
	n.write(".00-weft.conflist.123.tmp", "left by a crash")
	n.write(".00-weft.conflist.12x.tmp", "not ours")
	n.pub.Quick(time.Hour)
	stop := run(t, n.pub)
	n.pub.Allow()
	eventually.True(t, "the first scan", func() bool { return n.pub.Status().PrimaryErr != nil })
	n.write("10-a.conflist", confA)
	eventually.True(t, "published", n.holds(confA))
	n.write("10-a.conflist", confB)
	eventually.True(t, "republished", n.holds(confB))
	n.must(os.Rename(n.at("00-weft.conflist"), n.at("00-weft.conflist.cilium_bak")))
	eventually.True(t, "restored", n.holds(confB))
	n.must(os.Remove(n.at("10-a.conflist")))
	eventually.True(t, "ErrGone", func() bool { return errors.Is(n.pub.Status().PrimaryErr, conflist.ErrGone) })
	stop()
	if !n.holds(confB)() {
		t.Error("stopping removed the conflist")
	}
	left, err := filepath.Glob(n.at(".00*"))
	if n.must(err); len(left) != 1 || left[0] != n.at(".00-weft.conflist.12x.tmp") {
		t.Errorf("temporary files: %v", left)
	}
}

func TestRunFollowsTheDirectory(t *testing.T) {
	n := newNode(t)
	n.must(os.Remove(n.dir))
	n.pub.Quick(20 * time.Millisecond)
	run(t, n.pub)
	n.pub.Allow()
	n.must(os.Mkdir(n.dir, 0o755))
	n.write("10-a.conflist", confA)
	eventually.True(t, "published", n.holds(confA))
	for range 3 {
		n.must(os.Rename(n.dir, n.dir+".old"))
		n.must(os.Mkdir(n.dir, 0o755))
		eventually.True(t, "published in the new directory", n.holds(confA))
		n.must(os.RemoveAll(n.dir + ".old"))
	}
}

// readers read the published file in a loop and fail the test if it is missing or invalid.
func (n *node) readers(number int) (stop func()) {
	done := make(chan struct{})
	var wait sync.WaitGroup
	for range number {
		wait.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(100 * time.Microsecond):
				}
				b, err := os.ReadFile(n.at("00-weft.conflist"))
				if err == nil {
					_, err = conflist.Read(b)
				}
				if err == nil {
					_, err = libcni.ConfListFromBytes(b)
				}
				if err != nil {
					n.Errorf("a reader sees %q: %v", b, err)
					return
				}
			}
		})
	}
	return func() { close(done); wait.Wait() }
}

// disturb changes the primary's file in one of the ways that a pod network's agent might.
func (n *node) disturb(i int) {
	n.Helper()
	path := n.at("10-a.conflist")
	text := fmt.Sprintf(`{"cniVersion":"0.3.1","name":"a","plugins":[{"type":"pa","n":%d,"x":"%s"}]}`, i, strings.Repeat("x", rand.IntN(5000)))
	switch i % 6 {
	case 0:
		n.must(os.WriteFile(path, []byte(text[:len(text)/2]), 0o644))
	case 1:
		n.must(os.WriteFile(path, []byte(text), 0o644))
	case 2:
		n.must(os.Rename(path, path+".bak"))
	case 3:
		n.must(os.WriteFile(path, nil, 0o644))
	case 4:
		n.must(os.Remove(path))
	case 5:
		n.must(os.WriteFile(path+".new", []byte(text), 0o644))
		n.must(os.Rename(path+".new", path))
	}
}

func TestReadersNeverSeeAnInvalidConf(t *testing.T) {
	n := newNode(t)
	n.pub.Quick(5 * time.Millisecond)
	run(t, n.pub)
	n.pub.Allow()
	n.write("10-a.conflist", confA)
	eventually.True(t, "published", n.holds(confA))
	stop := n.readers(1)
	seen := map[string]bool{}
	for i := 0; i < 120 || len(seen) < 2 && i < 100_000; i++ {
		n.disturb(i)
		seen[string(n.own().Primary)] = true
	}
	n.write("10-a.conflist", confB)
	eventually.True(t, "published at the end", n.holds(confB))
	stop()
	if len(seen) < 2 {
		t.Error("nothing was published in between")
	}
	if st := n.pub.Status(); st.Restored > 0 {
		t.Errorf("status %+v", st)
	}
}

// Two publishers with the same options converge, as in a rolling update.
func TestTwoPublishers(t *testing.T) {
	n := newNode(t)
	other, err := conflist.New(n.opts, slog.New(slog.DiscardHandler))
	n.must(err)
	n.write("10-a.conflist", confA)

	for _, p := range []*conflist.Publisher{n.pub, other} {
		p.Quick(5 * time.Millisecond)
		p.Allow()
	}
	stopOne, stopOther := run(t, n.pub), run(t, other)
	eventually.True(t, "published", n.holds(confA))

	stop := n.readers(1)
	for i := range 60 {
		n.disturb(i)
	}
	n.write("10-a.conflist", confB)
	eventually.True(t, "published at the end", n.holds(confB))

	calm := func() bool {
		a, b := n.pub.Status(), other.Status()
		return a.Published && b.Published && a.PrimaryErr == nil && b.PrimaryErr == nil && a.Err == nil && b.Err == nil
	}
	eventually.True(t, "both are calm", calm)
	stop()
	stopOne()
	stopOther()

	before, err := os.Stat(n.at("00-weft.conflist"))
	n.must(err)
	for range 3 {
		n.pass(time.Minute)
		other.Pass(n.now)
	}
	after, err := os.Stat(n.at("00-weft.conflist"))
	if n.must(err); !os.SameFile(before, after) {
		t.Error("written without a reason")
	}
}

// Two publishers with different options back off, and the file stays valid.
func TestTwoThatDisagree(t *testing.T) {
	n := newNode(t)
	o := n.opts
	o.Extra = map[string]json.RawMessage{"strict": json.RawMessage("true")}
	other, err := conflist.New(o, slog.New(slog.DiscardHandler))
	n.must(err)
	n.write("10-a.conflist", confA)
	n.pub.Allow()
	other.Allow()
	n.pass(0)
	stop := n.readers(1)
	for range 150 {
		n.pass(200 * time.Millisecond)
		other.Pass(n.now)
	}
	stop()
	if total := n.pub.Status().Restored + other.Status().Restored; total < 4 || total > 40 {
		t.Errorf("%d restores in 30 s", total)
	}
}
