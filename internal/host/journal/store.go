// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/wake"
)

const (
	recordSuffix = ".jsonl"
	tempSuffix   = ".jsonl.tmp"
)

// Store is a directory of records. It is safe for concurrent use.
type Store struct {
	dir  string
	kind string
	open *os.File // the directory, for fsync

	salvage Salvage
}

// Salvage builds a replacement from the readable part of a corrupt record. known is false if nothing
// can be recovered.
type Salvage func(*CorruptError) (in Intent, phases []Phase, known bool)

// Salvaging sets the function that replaces corrupt records. Replacement is atomic with the
// quarantine. Call it before using the store.
func (s *Store) Salvaging(salvage Salvage) { s.salvage = salvage }

// Open opens the store for records of one kind, creating dir as PrivateDir does.
func Open(dir, kind string) (*Store, error) {
	f, err := PrivateDir(dir)
	if err != nil {
		return nil, err
	}
	return &Store{dir: dir, kind: kind, open: f}, nil
}

// Close closes the directory. Open records stay usable, except for Begin.
func (s *Store) Close() error { return s.open.Close() }

// Path is the file of a record.
func (s *Store) Path(key Key) string { return filepath.Join(s.dir, string(key)+recordSuffix) }

// Keys returns the sorted keys, including placeholders.
func (s *Store) Keys() ([]Key, error) { return List(s.dir) }

// List is like Keys but does not create dir. A missing dir is fs.ErrNotExist.
func List(dir string) ([]Key, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list records: %w", err)
	}
	var keys []Key
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), recordSuffix)
		if !ok {
			// A power loss can leave only the temporary file. Acquiring its key removes it.
			name, ok = strings.CutSuffix(e.Name(), tempSuffix)
		}
		if key := Key(name); ok && key.Validate() == nil {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}

// PodUID reads the pod UID of a record of any kind and version, without locking. It returns "" for a
// placeholder.
func PodUID(dir string, key Key) (string, error) {
	s := &Store{dir: dir}
	f, err := s.openRecord(key, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b, err := readAll(f, key)
	if err != nil || len(b) == 0 {
		return "", err
	}
	line, _, _ := bytes.Cut(b, []byte("\n"))
	body, reason := unframe(line)
	var in Intent
	if reason == "" && readFrozen(body, &in) != nil {
		reason = "invalid intent"
	}
	if reason != "" {
		return "", &CorruptError{Key: key, Line: 1, Reason: reason, Path: f.Name()}
	}
	return in.PodUID, nil
}

// Read returns a snapshot of a record without locking it. It can return fs.ErrNotExist, ErrNewer with
// the frozen fields, or a *CorruptError. It never quarantines.
func (s *Store) Read(key Key) (State, error) {
	f, st, err := s.Peek(key)
	if f != nil {
		err = errors.Join(err, f.Close())
	}
	return st, err
}

// Peek is like Read but also returns the open file, for Holders. The caller closes a non-nil file,
// even after an error.
func (s *Store) Peek(key Key) (*os.File, State, error) {
	f, err := s.openRecord(key, 0)
	if err != nil {
		return nil, State{}, err
	}
	st, _, _, err := s.load(f, key)
	if _, corrupt := errors.AsType[*CorruptError](err); corrupt {
		// A writer may have truncated a torn line during the read, so read again.
		st, _, _, err = s.load(f, key)
	}
	return f, st, err
}

// Acquire locks a record, creating an empty placeholder if needed. It returns ErrBusy if ctx ends
// first.
//
// If it quarantined a corrupt record, it returns both the replacement and a *CorruptError. With any
// other failure the record is nil.
func (s *Store) Acquire(ctx context.Context, key Key) (*Record, error) {
	backoff := wake.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for {
		r, err := s.try(key, os.O_CREATE)
		if !errors.Is(err, ErrBusy) {
			return r, err
		}
		if !backoff.Wait(ctx) {
			return nil, fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

// TryAcquire neither waits nor creates. It returns ErrBusy or fs.ErrNotExist instead.
func (s *Store) TryAcquire(key Key) (*Record, error) { return s.try(key, 0) }

// try opens and locks the file, then verifies that it still has the path. It closes a busy file, so
// that a waiter is not mistaken for a holder.
func (s *Store) try(key Key, create int) (*Record, error) {
	var displaced *CorruptError
	// Retry if the path is replaced between open and lock.
	for range 100 {
		f, err := s.openRecord(key, create)
		if bad, ok := errors.AsType[*CorruptError](err); ok { // not a regular file
			if bad, err = s.displace(key, bad.Path); err != nil {
				return nil, err
			}
			displaced = cmp.Or(bad, displaced)
			create = os.O_CREATE
			continue
		}
		if errors.Is(err, syscall.EISDIR) || errors.Is(err, syscall.ELOOP) || errors.Is(err, syscall.ENXIO) {
			continue // another process just quarantined a non-regular file
		}
		if err != nil {
			return nil, err
		}

		if err := flock(f); err != nil {
			return nil, errors.Join(fmt.Errorf("lock record %s: %w", key, err), f.Close())
		}
		named, err := s.isAtPath(key, f)
		if err == nil && named {
			r, err := s.take(key, f)
			if err == nil && displaced != nil && r.state.Empty {
				return r, displaced
			}
			return r, err
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, fmt.Errorf("lock record %s: %w", key, err)
		}
	}
	return nil, fmt.Errorf("lock record %s: the file keeps being replaced: %w", key, ErrBusy)
}

// take loads a Record from a locked file.
func (s *Store) take(key Key, f *os.File) (*Record, error) {
	r := &Record{store: s, key: key, path: s.Path(key), lock: f}
	err := os.Remove(r.path + ".tmp")
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if errors.Is(err, syscall.ENOTEMPTY) { // a non-empty directory
		_, err = s.displace(key, r.path+".tmp")
	}
	var torn bool
	if err == nil {
		r.state, r.size, torn, err = s.load(f, key)
		r.dirty = torn
	}
	if err == nil {
		return r, nil
	}
	corrupt, is := errors.AsType[*CorruptError](err)
	if !is {
		return nil, errors.Join(err, f.Close())
	}
	kept, err := r.quarantine(corrupt.Reason, r.salvaged(corrupt))
	if err != nil {
		return nil, errors.Join(corrupt, err, r.Close())
	}
	corrupt.Path = kept
	return r, corrupt
}

// openRecord opens read-only, without following symlinks or blocking on a FIFO. A non-regular file is
// a *CorruptError.
func (s *Store) openRecord(key Key, create int) (*os.File, error) {
	if err := key.Validate(); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(s.Path(key), os.O_RDONLY|create|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		if bad := notAFile(key, s.Path(key)); bad != nil {
			return nil, bad
		}
		return nil, fmt.Errorf("open record: %w", err)
	}
	if info, err := f.Stat(); err == nil && !info.Mode().IsRegular() {
		_ = f.Close()
		return nil, &CorruptError{Key: key, Path: f.Name(), Reason: kindOf(info) + ", not a regular file"}
	}
	return f, nil
}

// load returns the state, the length of the complete lines and whether a torn line follows.
func (s *Store) load(f *os.File, key Key) (st State, whole int64, torn bool, err error) {
	b, err := readAll(f, key)
	if err != nil {
		return st, 0, false, err
	}
	st, good, err := parse(b, s.kind, key)
	if corrupt, ok := errors.AsType[*CorruptError](err); ok {
		corrupt.Path = f.Name()
	}
	return st, int64(good), good < len(b), err
}

func readAll(f *os.File, key Key) ([]byte, error) {
	info, err := f.Stat()
	switch {
	case err != nil:
		return nil, fmt.Errorf("read record: %w", err)
	case info.Size() > MaxRecord:
		return nil, &CorruptError{Key: key, Path: f.Name(), Reason: fmt.Sprintf("it exceeds the size limit of %d bytes", MaxRecord)}
	}
	b := make([]byte, info.Size())
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read record: %w", err)
	}
	return b[:n], nil
}

// isAtPath reports whether the key's path refers to f.
func (s *Store) isAtPath(key Key, f *os.File) (bool, error) {
	at, err := os.Lstat(s.Path(key))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	is, err := f.Stat()
	if err != nil {
		return false, err
	}
	return os.SameFile(at, is), nil
}

// flock takes the exclusive lock or returns ErrBusy. An inherited descriptor shares the lock; a second
// open of the same file does not.
func flock(f *os.File) error {
	for {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EWOULDBLOCK):
			return ErrBusy
		default:
			return err
		}
	}
}

// awaitLock waits for an exclusive lock that others hold only briefly.
func awaitLock(f *os.File) error {
	for {
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}
