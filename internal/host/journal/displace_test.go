// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A non-regular file is quarantined and reported, and the key stays usable.
func TestNotAFile(t *testing.T) {
	for kind, put := range map[string]func(path string) error{
		"a symbolic link": func(path string) error { return os.Symlink("target.jsonl", path) },
		"a FIFO":          func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"a directory":     func(path string) error { return os.MkdirAll(filepath.Join(path, "in it"), 0o700) },
		"a socket": func(path string) error {
			l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
			if err == nil {
				l.SetUnlinkOnClose(false)
				err = l.Close()
			}
			return err
		},
	} {
		for how, get := range map[string]func(*Store) (*Record, error){
			"acquire": func(s *Store) (*Record, error) { return s.Acquire(t.Context(), "k") },
			"try":     func(s *Store) (*Record, error) { return s.TryAcquire("k") },
		} {
			t.Run(kind+"/"+how, func(t *testing.T) {
				s := newStore(t)
				must(t, put(s.Path("k")))
				before, err := os.Lstat(s.Path("k"))
				must(t, err)

				_, err = s.Read("k")
				corrupt, ok := errors.AsType[*CorruptError](err)
				require.True(t, ok, "want a CorruptError, got %v", err)
				assert.Equal(t, s.Path("k"), corrupt.Path)
				assert.ErrorContains(t, err, kind)

				r, err := get(s)
				corrupt, ok = errors.AsType[*CorruptError](err)
				require.True(t, ok, "got the error %v", err)
				require.NotNil(t, r)
				require.True(t, r.State().Empty, "r.State().Empty")
				require.ErrorContains(t, err, kind)
				kept, err := os.Lstat(corrupt.Path)
				require.NoError(t, err)
				assert.True(t, os.SameFile(before, kept), "want the original file in the quarantine")
				assert.Equal(t, s.QuarantineDir(), filepath.Dir(corrupt.Path))
				why, err := os.ReadFile(corrupt.Path + reasonSuffix)
				require.NoError(t, err)
				assert.Equal(t, corrupt.Reason+"\n", string(why))

				in := testIntent("k")
				must(t, r.Begin(in))
				wantState(t, s, "k", State{Intents: []Intent{in}})
				must(t, r.Close())

				must(t, s.PruneQuarantine(time.Now().Add(2*quarantineAge)))
				_, err = os.Lstat(corrupt.Path)
				assert.Equal(t, kept.IsDir(), err == nil, "want the entry pruned unless it is a non-empty directory")
			})
		}
	}
}

// Concurrent callers all acquire the key in turn, and the file is quarantined once.
func TestNotAFileForMany(t *testing.T) {
	s := newStore(t)
	must(t, os.Mkdir(s.Path("k"), 0o700))
	must(t, os.MkdirAll(filepath.Join(s.Path("k")+".tmp", "in it"), 0o700))

	var reports atomic.Int64
	var all sync.WaitGroup
	for range 16 {
		all.Go(func() {
			r, err := s.Acquire(t.Context(), "k")
			if _, ok := errors.AsType[*CorruptError](err); ok {
				reports.Add(1)
				err = nil
			}
			if err != nil || r == nil {
				t.Errorf("got %v, %v", r, err)
				return
			}
			if err := errors.Join(r.Begin(testIntent("k")), r.Forget(), r.Close()); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()

	if reports.Load() > 1 {
		t.Errorf("corruption was reported %d times", reports.Load())
	}
	wantFiles(t, s.dir)
	if kept, err := filepath.Glob(filepath.Join(s.QuarantineDir(), "*"+recordSuffix)); err != nil || len(kept) != 2 {
		t.Errorf("quarantine holds %v, %v", kept, err)
	}
}
