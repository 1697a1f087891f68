// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package server serves the planner protocol on the agent's Unix socket.
//
// It accepts only root and its own user, regardless of the file mode. It limits the number of
// connections and the memory for requests, and closes idle or stalled connections. A handler panic
// fails only that request. On shutdown, requests already received get drainTime to finish.
//
// A lock file next to the socket keeps a second server from starting and makes it safe to replace a
// stale socket. A file that is not a socket is never removed. If the socket is deleted, for example by
// a cleanup of /run, the server recreates it.
package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/host/socket"
	"github.com/weftnet/weft/internal/wake"
)

const (
	// maxConnections limits concurrent connections. Others wait in the backlog.
	maxConnections = 512
	// idleTime exceeds the default ADD timeout, because the report reuses the plan's connection.
	idleTime = 2 * time.Minute
	// maxIdle limits how far a request's timeout extends idleTime.
	maxIdle = 15 * time.Minute
	// answerTime is the write timeout for a response.
	answerTime = 30 * time.Second
	// maxHeld is the memory budget for request bodies. Decoding takes several times as much.
	maxHeld = protocol.MaxMessage
	// arriveTime is the read timeout for a body once its budget is acquired.
	arriveTime = 30 * time.Second
	// drainTime is the grace period for requests on shutdown.
	drainTime = 5 * time.Second
	// checkInterval is how often the server checks that its socket file still exists.
	checkInterval = 5 * time.Second

	maxPath = 107 // size of sun_path without the NUL
	suffix  = socket.Suffix
)

// Handle answers one request. ctx is cancelled drainTime after shutdown begins.
type Handle = func(context.Context, protocol.Request) protocol.Response

// Server serves one socket.
type Server struct {
	path          string
	mode          fs.FileMode
	handle        Handle
	log           *slog.Logger
	uid           int // allowed in addition to root
	ready         chan struct{}
	drain         time.Duration
	idle          time.Duration
	checkInterval time.Duration
	arrive        time.Duration
	budget        *semaphore.Weighted // bytes of requests

	mu       sync.Mutex
	draining bool // no more requests are read
	aborted  bool // no more responses are written
	sessions map[*session]struct{}
	wg       sync.WaitGroup // sessions
}

// New returns a Server. Run creates the socket.
func New(path string, mode fs.FileMode, handle Handle, log *slog.Logger) (*Server, error) {
	switch {
	case !filepath.IsAbs(path):
		return nil, fmt.Errorf("socket %q: the path is not absolute", path)
	case len(path)+len(suffix) > maxPath:
		return nil, fmt.Errorf("socket %q: the path is longer than %d bytes", path, maxPath-len(suffix))
	}
	return &Server{
		path: path, mode: mode, handle: handle, log: log, uid: os.Geteuid(), ready: make(chan struct{}),
		drain: drainTime, idle: idleTime, checkInterval: checkInterval,
		arrive: arriveTime, budget: semaphore.NewWeighted(maxHeld), sessions: map[*session]struct{}{},
	}, nil
}

// String names the server.
func (s *Server) String() string { return "planner at " + s.path }

// Ready is closed once the server is listening.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// Run serves until ctx ends and then drains. Call it once. The socket's directory must exist.
func (s *Server) Run(ctx context.Context) error {
	handling, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	slots := make(chan struct{}, maxConnections)
	announce := sync.OnceFunc(func() { close(s.ready) })
	for {
		lost, err := s.serve(ctx, handling, slots, announce)
		if err != nil || !lost {
			return errors.Join(err, s.shutdown(stop))
		}
		s.log.WarnContext(ctx, "planner socket was removed; recreating it", "path", s.path)
	}
}

// serve listens until ctx ends or the socket file is lost.
func (s *Server) serve(ctx, handling context.Context, slots chan struct{}, announce func()) (lost bool, err error) {
	lock, err := s.lock() // the lock file may have been deleted too
	if err != nil {
		return false, err
	}
	defer lock.Close()
	l, err := socket.Listen(s.path, s.mode)
	if err != nil {
		return false, err
	}
	defer l.Close()
	announce()

	innerCtx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	unhook := context.AfterFunc(innerCtx, func() { l.UnixListener.Close() })
	defer unhook()
	watch.Go(func() {
		ticker := time.NewTicker(s.checkInterval)
		defer ticker.Stop()
		for l.InPlace() {
			select {
			case <-innerCtx.Done():
				return
			case <-ticker.C:
			}
		}
		cancel()
	})
	err = s.accept(innerCtx, handling, l.UnixListener, slots)
	return err == nil && ctx.Err() == nil, err
}

// lock takes the lock file. The kernel releases it if the process dies.
func (s *Server) lock() (*os.File, error) {
	f, err := os.OpenFile(s.path+".lock", os.O_RDWR|os.O_CREATE|syscall.O_CLOEXEC|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock socket: %w", err)
	}
	switch err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
	case errors.Is(err, syscall.EWOULDBLOCK):
		f.Close()
		return nil, fmt.Errorf("listen on %s: another agent is already using this socket", s.path)
	case err != nil:
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return f, nil
}

// accept serves connections until the listener is closed because ctx has ended.
func (s *Server) accept(ctx, handling context.Context, l *net.UnixListener, slots chan struct{}) error {
	for {
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		conn, err := l.AcceptUnix()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				conn.Close()
			}
			<-slots
			return nil
		case err == nil:
			s.startSession(handling, conn, func() { <-slots })
			continue
		case !isTemporary(err):
			return fmt.Errorf("accept: %w", err)
		}
		s.log.WarnContext(ctx, "cannot accept a connection; retrying", "error", err)
		wake.Pause(ctx, time.Second)
		<-slots
	}
}

// isTemporary reports whether accept may succeed later.
func isTemporary(err error) bool {
	for _, lack := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOBUFS, syscall.ECONNABORTED, syscall.EINTR} {
		if errors.Is(err, lack) {
			return true
		}
	}
	return false
}

// shutdown closes idle connections and waits for the others. After the grace period it cancels their
// handlers and waits again.
func (s *Server) shutdown(stop func()) error {
	s.mu.Lock()
	s.draining = true
	for ses := range s.sessions {
		ses.closeIfIdle()
	}
	s.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.wg.Wait()
	}()
	if within(s.drain, done) {
		return nil
	}
	s.log.Warn("cancelling requests that did not finish before shutdown")
	stop()
	s.mu.Lock()
	s.aborted = true
	for ses := range s.sessions {
		_ = ses.conn.SetWriteDeadline(past()) // unblocks writes to a stalled peer
	}
	s.mu.Unlock()
	if !within(drainTime, done) {
		return fmt.Errorf("stop %s: a request is still running after cancellation", s)
	}
	return nil
}

func within(d time.Duration, done <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

// past returns an expired deadline.
func past() time.Time { return time.Unix(1, 0) }
