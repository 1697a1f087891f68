// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package recordwatch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/host/journal"
)

// retryRead is the retry delay after running out of file descriptors.
const retryRead = time.Second

// maxRecord is far above any real record, but small enough that a stray file cannot exhaust the
// agent's memory on every start. weft-cni reads larger records; such a pod's network-status is written
// once, from its report.
const maxRecord = 24 << 20

var errLarge = errors.New("is too large for the agent to read")

// read updates the view of key from its file.
func (l *loop) read(key journal.Key) {
	defer l.notifyKey(key)
	delete(l.due, key)
	if l.store == nil {
		if _, err := l.list(); err != nil {
			return // no directory, so no records
		}
	}

	// Stat before reading, so that the next scan notices a concurrent write.
	var before stamp
	if at, err := os.Lstat(l.store.Path(key)); err == nil {
		before = stampOf(at)
	}
	if before.size > maxRecord {
		l.release(key)
		l.publishError(key, "", fmt.Errorf("record %s: %w: %d bytes, more than %d", key, errLarge, before.size, maxRecord))
		return
	}

	file, st, err := l.store.Peek(key)
	l.reads.Add(1)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		l.release(key)
		l.remove(key)
	case file == nil:
		// The error may be temporary, so keep the previous view.
		if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
			l.due[key] = time.Now().Add(retryRead)
		}
		if l.records[key] == nil {
			l.publishError(key, "", err)
		}
	case err != nil:
		l.unreadable(key, file, st, err)
	case st.Empty:
		_ = file.Close() // read-only
		l.release(key)
		l.publish(key, fileView{empty: true})
	default:
		l.update(key, file, st, before)
	}
}

// update publishes a record that was read successfully.
func (l *loop) update(key journal.Key, file *os.File, st journal.State, before stamp) {
	now, err := newSandbox(st, cmp.Or(journal.SharedBootID(l.SocketDir), l.boot))
	if err != nil {
		l.unreadable(key, file, st, err)
		return
	}
	now.Torn = torn(file)
	e := l.records[key]
	if e != nil && same(e.file, file) && len(st.Phases) >= e.phases {
		_ = file.Close() // the same file is already open
		if e.lines == len(st.Intents)+len(st.Phases) && e.view.Torn == now.Torn {
			e.stamp = before // files only grow, so nothing changed
			return
		}
	} else {
		l.release(key)
		e = &entry{file: file, watch: newStopwatch(now.Begun)}
		e.watch.adding = !now.Body.Plugged // a record rewritten by hot-plug has no ADD to time
		l.records[key] = e
	}
	e.stamp = before
	e.view = now
	fresh := st.Phases[e.phases:]
	e.lines, e.phases = len(st.Intents)+len(st.Phases), len(st.Phases)
	l.lap(e, fresh)
	l.publish(key, fileView{sandbox: now})
}

// unreadable publishes a record that cannot be decoded.
func (l *loop) unreadable(key journal.Key, file *os.File, st journal.State, err error) {
	_ = file.Close() // read-only
	l.release(key)
	podUID := ""
	if len(st.Intents) > 0 {
		podUID = st.Intents[0].PodUID
	} else if corrupt, ok := errors.AsType[*journal.CorruptError](err); ok && len(corrupt.State.Intents) > 0 {
		podUID = corrupt.State.Intents[0].PodUID
	}
	l.publishError(key, podUID, err)
}

func (l *loop) publishError(key journal.Key, podUID string, err error) {
	if was := l.views[key].unreadable; was != nil && was.PodUID == podUID && was.Err.Error() == err.Error() {
		return
	}
	l.log.Warn("skipping an unreadable attachment record", "key", string(key), "error", err)
	// Do not retain the record's valid lines, which may be large.
	if corrupt, ok := errors.AsType[*journal.CorruptError](err); ok {
		corrupt.State = journal.State{}
	}
	l.publish(key, fileView{unreadable: &Unreadable{Key: key, PodUID: podUID, Newer: errors.Is(err, journal.ErrNewer), Err: err}})
}

// release reads the last timings from a removed or replaced file and closes it.
func (l *loop) release(key journal.Key) {
	e := l.records[key]
	if e == nil {
		return
	}
	delete(l.records, key)
	l.lap(e, remaining(e.file, e.lines))
	if l.loaded {
		l.emitTimings(e.watch.gone())
	}
	e.close()
}

// remove drops key from the view.
func (l *loop) remove(key journal.Key) {
	if _, have := l.views[key]; have {
		l.publish(key, fileView{})
	}
}

// lap emits the timings of new phases, except during the first scan.
func (l *loop) lap(e *entry, fresh []journal.Phase) {
	for _, p := range fresh {
		all := e.watch.lap(e.view, p)
		if l.loaded {
			l.emitTimings(all)
		}
	}
}

func (e *entry) close() { _ = e.file.Close() } // read-only

func same(a, b *os.File) bool {
	x, errX := a.Stat()
	y, errY := b.Stat()
	return errX == nil && errY == nil && os.SameFile(x, y)
}
