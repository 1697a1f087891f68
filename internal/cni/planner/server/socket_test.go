// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
)

func TestExistingFileAtSocketPath(t *testing.T) {
	path := socketPath(t)
	stale := func(path string) {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		if err != nil {
			t.Fatal(err)
		}
		l.SetUnlinkOnClose(false)
		l.Close()
	}
	stale(path)
	stale(path + suffix)
	r := start(t, path, echo, nil)
	r.asks("a")

	second, err := New(path, 0o600, echo, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := second.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "another agent is already using this socket") {
		t.Errorf("two servers: %v", err)
	}
	r.asks("b") // the first server still works
	if err := r.stop(); err != nil {
		t.Fatal(err)
	}
	start(t, path, echo, nil).asks("c")

	file := socketPath(t)
	if err := os.WriteFile(file, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	other, err := New(file, 0o600, echo, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "not a socket") {
		t.Errorf("a file: %v", err)
	}
	if b, _ := os.ReadFile(file); string(b) != "mine" {
		t.Errorf("the file has %q", b)
	}
}

func TestSocketIsRecreated(t *testing.T) {
	path := socketPath(t)
	r := start(t, path, echo, func(s *Server) { s.checkInterval = 5 * time.Millisecond })
	before, err := protocol.Dial(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer before.Close()
	// Complete one request first: connections still in the backlog are lost with the socket.
	if _, err := before.Plan(t.Context(), request("first"), nil); err != nil {
		t.Fatal(err)
	}
	for _, take := range []func() error{
		func() error { return os.Remove(path) },
		func() error { return errors.Join(os.Remove(path), os.Remove(path+".lock")) },
		func() error { return os.Rename(path, path+".old") },
	} {
		if err := take(); err != nil {
			t.Fatal(err)
		}
		eventually.True(t, "the socket to be recreated", func() bool { return listening(path) })
		r.asks("again")
	}
	if p, err := before.Plan(t.Context(), request("old"), nil); err != nil || p.PodName != "old" {
		t.Errorf("an earlier connection: %v, %v", p, err)
	}
}

// Run fails if the socket's directory is removed.
func TestDirectoryRemoved(t *testing.T) {
	path := filepath.Join(t.TempDir(), "run", "agent.sock")
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := New(path, 0o600, echo, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	s.checkInterval = 5 * time.Millisecond
	done := make(chan error, 1)
	go func() { done <- s.Run(t.Context()) }()
	<-s.Ready()
	// Remove it atomically, or the server would recreate its socket in between.
	if err := os.Rename(filepath.Dir(path), filepath.Dir(path)+".away"); err != nil {
		t.Fatal(err)
	}
	if err := <-done; !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Run ends with %v", err)
	}
}

func TestKilledServer(t *testing.T) {
	path := socketPath(t)
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Bind(fd, &syscall.SockaddrUnix{Name: path}); err != nil {
		t.Fatal(err)
	}
	syscall.Close(fd)
	if err := os.WriteFile(path+".lock", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, path, echo, nil).asks("a")
}

func TestPaths(t *testing.T) {
	for _, path := range []string{"", "agent.sock", "/" + strings.Repeat("x", 104)} {
		if _, err := New(path, 0o600, echo, slog.New(slog.DiscardHandler)); err == nil {
			t.Errorf("New accepted %q", path)
		}
	}
	s, err := New(filepath.Join(t.TempDir(), "none", "agent.sock"), 0o600, echo, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Run(t.Context()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no directory: %v", err)
	}
}
