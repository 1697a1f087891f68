// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package socket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/wake"
)

// checkInterval is how often an idle Listener checks that its socket file still exists.
const checkInterval = 5 * time.Second

// Config describes a Listener.
type Config struct {
	Path     string
	Mode     fs.FileMode
	MaxConns int // further connections wait in the kernel's backlog
	// Exclusive makes a second Listener at Path fail. Otherwise it takes the path over.
	Exclusive bool
	Check     time.Duration // replaces checkInterval, if set
	Log       *slog.Logger
}

// A Listener is a net.Listener that creates its socket file again if that is deleted.
type Listener struct {
	cfg    Config
	slots  chan struct{}
	closed context.Context // Accept takes no context
	close  context.CancelFunc

	mu     sync.Mutex // keeps Close and reopen apart
	socket *socket
	lock   *os.File // nil unless Exclusive
}

// Listen replaces any stale socket at c.Path, whose directory must exist.
func Listen(c Config) (*Listener, error) {
	l := &Listener{cfg: c, slots: make(chan struct{}, c.MaxConns)}
	l.closed, l.close = context.WithCancel(context.Background())
	return l, l.open()
}

func (l *Listener) open() (err error) {
	if l.cfg.Exclusive {
		if l.lock, err = os.OpenFile(l.cfg.Path+".lock", os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o600); err != nil {
			return fmt.Errorf("lock socket: %w", err)
		}
		// The kernel releases the lock if the process dies.
		if err = syscall.Flock(int(l.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
			l.lock.Close()
			return fmt.Errorf("listen on %s: another agent is already using this socket: %w", l.cfg.Path, err)
		}
	}
	s, err := create(l.cfg.Path, l.cfg.Mode)
	if err != nil {
		l.lock.Close()
		return err
	}
	l.socket = s
	return nil
}

// reopen replaces a socket that clients can no longer reach. The lock file may have been deleted too.
func (l *Listener) reopen() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, err := os.Lstat(l.cfg.Path); l.closed.Err() != nil || l.socket.inPlace() || (err == nil && !l.cfg.Exclusive) {
		return nil
	}
	l.cfg.Log.Warn("a socket was deleted; recreating it", "path", l.cfg.Path)
	l.socket.Close()
	l.lock.Close()
	return l.open()
}

// Accept returns the next connection as a *Conn. Only one goroutine may call it.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case l.slots <- struct{}{}:
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
	free := sync.OnceFunc(func() { <-l.slots })
	for {
		_ = l.socket.SetDeadline(time.Now().Add(cmp.Or(l.cfg.Check, checkInterval))) // AcceptUnix reports a closed socket
		conn, err := l.socket.AcceptUnix()
		switch errno, _ := errors.AsType[syscall.Errno](err); {
		case err == nil:
			return &Conn{conn, free}, nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			err = l.reopen()
		case slices.Contains([]syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS}, errno):
			l.cfg.Log.Warn("cannot accept a connection; retrying", "path", l.cfg.Path, "error", err)
			wake.Pause(l.closed, time.Second)
			continue
		}
		if err != nil {
			free()
			return nil, err
		}
	}
}

// Close ends Accept and removes the socket file, unless another Listener has replaced it.
func (l *Listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.close()
	defer l.lock.Close()
	return l.socket.Close()
}

// Addr implements net.Listener.
func (l *Listener) Addr() net.Addr { return &net.UnixAddr{Name: l.cfg.Path, Net: "unix"} }

// A Conn counts toward Config.MaxConns until it is closed.
type Conn struct {
	*net.UnixConn
	free func()
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	defer c.free()
	return c.UnixConn.Close()
}
