// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"errors"
	"io/fs"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/host/kernel"
)

const fakePod = "net1" // link name in the pod

// wantClash expects a specific ClashError.
func wantClash(t *testing.T, err error, want kernel.ClashError) {
	t.Helper()
	clash, ok := errors.AsType[*kernel.ClashError](err)
	if !ok || *clash != want {
		t.Errorf("error is %v, not %v", err, &want)
	}
}

// clashes checks that a move to a taken name fails and changes nothing.
func clashes(t *testing.T, b bench, pod kernel.Namespace, want kernel.ClashError, move func(kernel.Namespace, int, kernel.Namespace, string) (kernel.Link, error)) {
	t.Helper()
	l := b.subject(t)
	must(t, b.SetUp(host, l.Index, true))
	before := find(t, b, host, l.Index)
	_, err := move(host, l.Index, pod, fakePod)
	wantClash(t, err, want)
	alike(t, "the link", find(t, b, host, l.Index), before)
	all, err := b.Links(pod)
	must(t, err)
	if slices.ContainsFunc(all, func(o kernel.Link) bool { return o.Name == l.Name || o.MAC.String() == l.MAC.String() && l.MAC != nil }) {
		t.Errorf("the link is in the pod: %v", all)
	}
}

func moveRules() []rule {
	return []rule{
		{name: "a moved link is down and has no IP addresses, but keeps its MTU, MAC, alternative names and index", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			b.addAltName(t, host, l.Name, "an-alternative-name")
			want := kernel.StateOf(l)
			want.MTU = 1400
			want.Up = true
			want.AltNames = []string{"an-alternative-name"}
			before, err := b.Restore(host, l.Index, want)
			must(t, err)
			b.addAddr(t, host, l.Name, "10.9.0.1/24")
			b.addAddr(t, host, l.Name, "fd09::1/64")

			moved, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)
			before.Name = fakePod
			before.Up = false
			before.Addrs = nil
			alike(t, "moved", moved, before)
			alike(t, "found", find(t, b, pod, l.Index), before)
			if _, err := b.LinkByIndex(host, l.Index); !errors.Is(err, kernel.ErrNoLink) {
				t.Errorf("the link is still on the host: %v", err)
			}
		}},
		{name: "the index changes when it is taken", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			b.other(t, pod, "other", l.Index)
			moved, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)
			if moved.Index == l.Index || moved.Name != fakePod || moved.MAC.String() != l.MAC.String() {
				t.Errorf("%+v became %+v", l, moved)
			}
		}},
		{name: "move: the old name may be taken in the target namespace", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			b.other(t, pod, l.Name, 0)
			moved, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)
			if moved.Name != fakePod {
				t.Errorf("link is %+v", moved)
			}
		}},
		{name: "move: the new name is taken", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			b.other(t, pod, fakePod, 0)
			clashes(t, b, pod, kernel.ClashError{Name: fakePod}, b.Move)
		}},
		{name: "move: the new name is another link's alternative name", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			b.other(t, pod, "other", 0)
			b.addAltName(t, pod, "other", fakePod)
			clashes(t, b, pod, kernel.ClashError{Name: fakePod, AltName: true}, b.Move)
		}},
		{name: "move: an alternative name is taken", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			b.other(t, pod, "other", 0)
			l := b.subject(t)
			b.addAltName(t, host, l.Name, "other")
			clashes(t, &same{bench: b, link: l}, pod, kernel.ClashError{Name: "other"}, b.Move)
		}},
		{name: "move: the new name is taken after the conflict check", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			b.other(t, pod, fakePod, 0)
			clashes(t, b, pod, kernel.ClashError{Name: fakePod}, b.moveUnchecked)
		}},
		{name: "move: an alternative name is taken after the conflict check", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			b.other(t, pod, "other", 0)
			l := b.subject(t)
			b.addAltName(t, host, l.Name, "other")
			clashes(t, &same{bench: b, link: l}, pod, kernel.ClashError{Name: "other"}, b.moveUnchecked)
		}},
		{name: "move to a pod and back", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			moved, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)
			must(t, b.SetUp(pod, moved.Index, true))
			b.addAddr(t, pod, fakePod, "10.9.0.1/24")
			back, err := b.Move(pod, moved.Index, host, l.Name)
			must(t, err)
			alike(t, "back", back, l)
		}},
		{name: "operations on a missing link", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			const none = 4711
			_, move := b.Move(host, none, pod, fakePod)
			_, byIndex := b.LinkByIndex(pod, none)
			_, byName := b.Link(pod, "none")
			_, byPCI := b.LinkOf(pod, "0000:ff:1f.7")
			_, restore := b.Restore(pod, none, kernel.LinkState{Name: fakePod})
			for i, err := range []error{move, byIndex, byName, byPCI, restore, b.SetUp(pod, none, true), b.Rename(pod, none, "x"), b.Remove(pod, none)} {
				if !errors.Is(err, kernel.ErrNoLink) {
					t.Errorf("call %d: got the error %v, want ErrNoLink", i, err)
				}
			}
		}},
		{name: "a link is also found by its alternative names", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			b.addAltName(t, host, l.Name, "short")
			b.addAltName(t, host, l.Name, "an-alternative-name-is-longer")
			for _, alt := range []string{"short", "an-alternative-name-is-longer"} {
				found, err := b.Link(host, alt)
				if err != nil || found.Index != l.Index {
					t.Errorf("the name %s finds %+v, %v; want the index %d", alt, found, err, l.Index)
				}
			}
		}},
		{name: "rename works while the link is up", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			must(t, b.SetUp(host, l.Index, true))
			must(t, b.Rename(host, l.Index, "renamed"))
			want := l
			want.Name = "renamed"
			want.Up = true
			alike(t, "renamed", find(t, b, host, l.Index), want)
			must(t, b.Rename(host, l.Index, l.Name))
		}},
		{name: "rename: the name is another link's name or alternative name", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			b.other(t, host, "other", 0)
			b.addAltName(t, host, "other", "an-alt")
			wantClash(t, b.Rename(host, l.Index, "other"), kernel.ClashError{Name: "other"})
			wantClash(t, b.Rename(host, l.Index, "an-alt"), kernel.ClashError{Name: "an-alt", AltName: true})
			alike(t, "the link", find(t, b, host, l.Index), l)
		}},
		{name: "invalid link names", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			for _, name := range []string{"..", "a/b", "a b", "a:b"} {
				if err := b.Rename(host, l.Index, name); !errors.Is(err, syscall.EINVAL) {
					t.Errorf("rename to %q: %v", name, err)
				}
				if _, err := b.Move(host, l.Index, pod, name); !errors.Is(err, syscall.EINVAL) {
					t.Errorf("move as %q: %v", name, err)
				}
			}
			alike(t, "the link", find(t, b, host, l.Index), l)
		}},
		{name: "a link that goes down keeps its IPv4 addresses and loses its IPv6 addresses", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			must(t, b.SetUp(host, l.Index, true))
			b.addAddr(t, host, l.Name, "10.9.0.1/24")
			b.addAddr(t, host, l.Name, "fd09::1/64")
			must(t, b.SetUp(host, l.Index, false))
			if got := find(t, b, host, l.Index); len(got.Addrs) != 1 || got.Addrs[0].String() != "10.9.0.1/24" {
				t.Errorf("addresses are %v", got.Addrs)
			}
		}},
	}
}

// same is a bench whose subject is one link.
type same struct {
	bench
	link kernel.Link
}

func (s *same) subject(*testing.T) kernel.Link { return s.link }

func restoreRules() []rule {
	return []rule{
		{name: "restore: sets name, alternative names, MAC, MTU and up, and removes IP addresses", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			b.addAltName(t, host, l.Name, "to-stay")
			b.addAltName(t, host, l.Name, "to-go")
			b.addAddr(t, host, l.Name, "10.9.0.1/24")
			must(t, b.SetUp(host, l.Index, true))
			b.addAddr(t, host, l.Name, "fd09::1/64")

			want := kernel.LinkState{Name: "restored", AltNames: []string{"to-come", "to-stay"}, MAC: mac("02:12:34:56:78:9a"), MTU: 1400}
			for _, up := range []bool{true, false} {
				want.Up = up
				restored, err := b.Restore(host, l.Index, want)
				must(t, err)
				l.Name = want.Name
				l.AltNames = want.AltNames
				l.MAC = want.MAC
				l.MTU = want.MTU
				l.Up = up
				alike(t, "restored", restored, l)
				alike(t, "found", find(t, b, host, l.Index), l)
			}
		}},
		{name: "restore: unset fields are left unchanged", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			restored, err := b.Restore(host, l.Index, kernel.LinkState{})
			must(t, err)
			alike(t, "restored", restored, l)
		}},
		{name: "restore: the name is taken, other settings are still applied", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			b.other(t, host, "other", 0)
			restored, err := b.Restore(host, l.Index, kernel.LinkState{Name: "other", MTU: 1400, Up: true})
			wantClash(t, err, kernel.ClashError{Name: "other"})
			l.MTU = 1400
			l.Up = true
			alike(t, "restored", restored, l)
		}},
		{name: "restore: an alternative name is taken, other settings are still applied", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			b.other(t, host, "other", 0)
			b.addAltName(t, host, "other", "an-alt")
			restored, err := b.Restore(host, l.Index, kernel.LinkState{AltNames: []string{"an-alt", "free"}, MTU: 1400})
			wantClash(t, err, kernel.ClashError{Name: "an-alt", AltName: true})
			l.MTU = 1400
			l.AltNames = []string{"free"}
			alike(t, "restored", restored, l)
		}},
	}
}

func namespaceRules() []rule {
	return []rule{
		{name: "the identity of a namespace", on: links, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			first, second := b.namespace(t), b.namespace(t)
			for _, ns := range []kernel.Namespace{first, second} {
				id, err := b.NamespaceID(ns.Path)
				require.NoError(t, err)
				assert.Equal(t, ns.ID, id)
				assert.NotZero(t, id)
			}
			assert.NotEqual(t, second.ID, first.ID)
			wrong := kernel.Namespace{Path: first.Path, ID: second.ID}
			_, err := b.Links(wrong)
			assert.ErrorIs(t, err, fs.ErrNotExist, "different namespace at the same path")

			b.destroy(t, first)
			_, err = b.NamespaceID(first.Path)
			assert.ErrorIs(t, err, fs.ErrNotExist, "deleted namespace")
			l := b.subject(t)
			for _, ns := range []kernel.Namespace{first, wrong} {
				_, err := b.Move(host, l.Index, ns, fakePod)
				assert.ErrorIs(t, err, fs.ErrNotExist, "move to %+v", ns)
			}
			alike(t, "the link", find(t, b, host, l.Index), l)
		}},
		{name: "a virtual link is deleted with its namespace", on: virtual, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			b.other(t, pod, "other", 0)
			before, err := b.Links(host)
			must(t, err)
			b.destroy(t, pod)
			after, err := b.Links(host)
			must(t, err)
			assert.Len(t, after, len(before))
		}},
		{name: "a VF returns to the host when its namespace is deleted: down, without addresses, under its pod name", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			b.addAltName(t, host, l.Name, "an-alternative-name")
			moved, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)
			must(t, b.SetUp(pod, moved.Index, true))
			b.addAddr(t, pod, fakePod, "10.9.0.1/24")
			b.destroy(t, pod)
			l.Name = fakePod
			l.AltNames = []string{"an-alternative-name"}
			alike(t, "returned link", linkOf(t, b, host, l.PCI), l)
		}},
		{name: "a second VF returns to the host as devN when its name is taken", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			first, second := b.namespace(t), b.namespace(t)
			addrs := vfAddrs(t, b, b.pf(0))
			for i, ns := range []kernel.Namespace{first, second} {
				_, err := b.Move(host, linkOf(t, b, host, addrs[i]).Index, ns, fakePod)
				must(t, err)
			}

			b.destroy(t, first)
			assert.Equal(t, fakePod, linkOf(t, b, host, addrs[0]).Name)
			index := must1(b.LinkOf(second, addrs[1]))(t).Index
			b.destroy(t, second)
			assert.Equal(t, devName(index), linkOf(t, b, host, addrs[1]).Name)
		}},
		{name: "an alternative name that is taken on the host is dropped", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			pod := b.namespace(t)
			moved, err := b.Move(host, l.Index, pod, fakePod)
			must(t, err)
			b.addAltName(t, pod, fakePod, "other")
			b.addAltName(t, pod, fakePod, "free")
			b.other(t, host, "other", 0)
			b.destroy(t, pod)
			onHost := linkOf(t, b, host, moved.PCI)
			assert.Equal(t, fakePod, onHost.Name)
			assert.Equal(t, []string{"free"}, onHost.AltNames)
		}},
		{name: "a dummy link can be created only once, and removed", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			pod := b.namespace(t)
			d, err := b.AddDummy(pod, "dummy0")
			must(t, err)
			assert.Equal(t, "dummy0", d.Name)
			assert.Equal(t, "dummy", d.Kind)
			assert.False(t, d.Up, "d.Up")
			assert.Empty(t, d.PCI)
			assert.Equal(t, 1500, d.MTU)

			b.addAltName(t, pod, "dummy0", "an-alt")
			for _, name := range []string{"dummy0", "an-alt"} {
				_, err := b.AddDummy(pod, name)
				assert.ErrorIs(t, err, fs.ErrExist, "%s again", name)
			}
			must(t, b.Remove(pod, d.Index))
			_, err = b.Link(pod, "dummy0")
			assert.ErrorIs(t, err, kernel.ErrNoLink)
		}},
		{name: "a physical link cannot be removed", on: vfs, vfs: 2, run: func(on trial) {
			t, b := on.t, on.bench
			l := b.subject(t)
			lo, err := b.Link(host, "lo")
			must(t, err)
			for _, index := range []int{l.Index, lo.Index} {
				assert.ErrorIs(t, b.Remove(host, index), syscall.EOPNOTSUPP, "Remove(%d)", index)
			}
		}},
	}
}
