// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package socket_test

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/host/socket"
)

func TestUnsafeDirectory(t *testing.T) {
	for name, c := range map[string]struct {
		mode os.FileMode
		uid  int
		want string // part of the error, or "" for success
	}{
		"private":        {0o700, 0, ""},
		"readable":       {0o755, 0, ""},
		"group-writable": {0o775, 0, "other users can write to directory"},
		"world-writable": {0o777, 0, "(mode 0777)"},
		"sticky":         {0o777 | os.ModeSticky, 0, "(mode 1777)"},
		"other owner":    {0o700, 4711, "belongs to user 4711"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "run")
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.Chmod(dir, c.mode); err != nil {
				t.Fatal(err)
			}
			if c.uid != 0 {
				if err := os.Chown(dir, c.uid, -1); err != nil {
					t.Skip("changing a directory's owner needs root: ", err)
				}
			}

			s, err := socket.Listen(socket.Config{Path: filepath.Join(dir, "a.sock"), Mode: 0o600})
			if err == nil {
				s.Close()
			}

			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("the error is %v, want %q", err, c.want)
			}
			if left, _ := os.ReadDir(dir); len(left) > 0 {
				t.Errorf("left %v", left)
			}
		})
	}
}

// onWrite is a log destination that calls a function.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}

// Accept outlasts a lack of file descriptors, which ends here when it is logged.
func TestAcceptWithoutDescriptors(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var limit syscall.Rlimit
	must(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	restore := func() { must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit)) }
	logged := false
	log := slog.New(slog.NewTextHandler(onWrite(func() { logged = true; restore() }), nil))
	path := filepath.Join(t.TempDir(), "a.sock")
	l, err := socket.Listen(socket.Config{Path: path, Mode: 0o600, MaxConns: 1, Log: log})
	must(err)
	defer l.Close()
	client, err := net.Dial("unix", path)
	must(err)
	defer client.Close()

	must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}))
	defer restore()
	conn, err := l.Accept()
	must(err)
	conn.Close()
	if !logged {
		t.Error("the failed attempt was not logged")
	}
}
