// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/eventually"
)

// resources are the descriptors and goroutines that watching a pod can leak.
type resources struct {
	files      []string // open files and unix sockets, as named in /proc
	goroutines int      // running code in internal/vm
}

// openResources ignores TCP connections, which go to the API server.
func openResources(t *testing.T) resources {
	t.Helper()
	sockets, err := os.ReadFile("/proc/self/net/unix")
	if err != nil {
		t.Fatal(err)
	}

	var h resources
	links, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, link := range links {
		what, err := os.Readlink(link)
		if err != nil {
			continue // the descriptor that Glob used
		}
		inode, socket := strings.CutPrefix(what, "socket:[")
		if socket && bytes.Contains(sockets, []byte(" "+strings.TrimSuffix(inode, "]"))) ||
			strings.HasPrefix(what, "/") && !strings.HasPrefix(what, "/proc/") {
			h.files = append(h.files, what)
		}
	}
	slices.Sort(h.files)

	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	for stack := range bytes.SplitSeq(stacks, []byte("\n\n")) {
		// The goroutines of Run last as long as the reporter, and some may not have started yet.
		if bytes.Contains(stack, []byte("/internal/vm/")) && !bytes.Contains(stack, []byte("(*Reporter).Run")) {
			h.goroutines++
		}
	}
	return h
}

// leaked names the kinds of resource held now but not in h.
func (r resources) leaked(t *testing.T, w weak.Pointer[trackedVM]) (all []string) {
	t.Helper()
	now := openResources(t)
	if slices.ContainsFunc(now.files, func(f string) bool { return !slices.Contains(r.files, f) }) {
		all = append(all, "descriptor")
	}
	if now.goroutines > r.goroutines {
		all = append(all, "goroutine")
	}
	runtime.GC()
	if w.Value() != nil {
		all = append(all, "memory")
	}
	return all
}

// unclosable ignores Close.
type unclosable struct{ net.Conn }

func (unclosable) Close() error { return nil }

// All resources are released when a pod ends. Each kind of leak is injected once, to show that the
// check detects it.
func TestPodResourcesAreReleased(t *testing.T) {
	f := newFixture(t, 1)
	var undo []func() // releases the injected leaks

	for name, c := range map[string]struct {
		dialled func(*testing.T, net.Conn) net.Conn
		watched func(*trackedVM)
		want    []string
	}{
		"no leak": {},
		"descriptor": {
			dialled: func(t *testing.T, c net.Conn) net.Conn {
				t.Helper()
				u, ok := c.(*net.UnixConn)
				if !ok {
					t.Fatalf("a connection to libvirt is a %T", c)
				}
				f, err := u.File()
				if err != nil {
					t.Error(err)
				}
				undo = append(undo, func() { f.Close() })
				return c
			},
			want: []string{"descriptor"},
		},
		"goroutine": {
			dialled: func(_ *testing.T, c net.Conn) net.Conn {
				end := make(chan struct{})
				go func() { <-end }()
				undo = append(undo, func() { close(end) })
				return c
			},
			want: []string{"goroutine"},
		},
		"connection": {
			dialled: func(_ *testing.T, c net.Conn) net.Conn {
				undo = append(undo, func() { c.Close() })
				return unclosable{c}
			},
			want: []string{"descriptor", "goroutine", "memory"}, // the reader is still blocked
		},
		"memory": {
			watched: func(vm *trackedVM) { undo = append(undo, func() { vm.stop() }) },
			want:    []string{"memory"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			f.noPods.Store(true)
			r, stop := f.start(t, Publish, func(r *Reporter) {
				if c.dialled != nil {
					r.dial = leaking(r.dial, func(conn net.Conn) net.Conn { return c.dialled(t, conn) })
				}
			})
			defer stop()
			defer func() {
				for _, f := range undo {
					f()
				}
				undo = nil
			}()
			eventually.True(t, "the machine is known", func() bool { return len(r.VMIs()) == 1 })
			before := openResources(t)

			f.noPods.Store(false)
			r.PodChanged(vmName(0))
			f.waitReadSince(t, r, time.Time{})
			f.waitSettled(t, r)
			w := r.weakVM(c.watched)
			if d := cmp.Diff([]string{"descriptor", "goroutine", "memory"}, before.leaked(t, w)); d != "" {
				t.Error("held while the pod is there (-want +got):\n", d)
			}

			f.noPods.Store(true)
			r.PodChanged(vmName(0))
			eventually.True(t, "the watcher to stop", func() bool { _, _, all := r.Counts(); return all == 0 })

			var got []string
			defer func() {
				if t.Failed() {
					t.Logf("leaked: %v, injected: %v", got, c.want)
				}
			}()
			eventually.True(t, "only the injected leaks to remain", func() bool {
				got = before.leaked(t, w)
				return slices.Equal(c.want, got)
			})
		})
	}
}

// weakVM returns a weak pointer to the only VM's state.
func (r *Reporter) weakVM(plant func(*trackedVM)) weak.Pointer[trackedVM] {
	r.mu.Lock()
	defer r.mu.Unlock()
	vm := r.vms["ns/"+vmName(0)]
	if plant != nil {
		plant(vm)
	}
	return weak.Make(vm)
}

// leaking wraps each dialed connection with change.
func leaking(dial func(string) func(context.Context) (net.Conn, error), change func(net.Conn) net.Conn) func(string) func(context.Context) (net.Conn, error) {
	return func(pod string) func(context.Context) (net.Conn, error) {
		return func(ctx context.Context) (net.Conn, error) {
			c, err := dial(pod)(ctx)
			if err == nil {
				c = change(c)
			}
			return c, err
		}
	}
}
