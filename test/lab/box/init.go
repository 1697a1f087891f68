// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package box

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	ossignal "os/signal"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// File descriptors that init inherits.
const (
	ownerFD       = 3
	firstListener = 4
)

// Init runs the init loop and exits if this process is a box's init; otherwise it returns. Programs
// that create boxes must call it first in main.
func Init() {
	if os.Args[0] != initName {
		return
	}
	if err := runInit(); err != nil {
		fmt.Fprintf(os.Stderr, "%s %v: %v\n", initName, os.Args[1:], err)
		os.Exit(1)
	}
	os.Exit(0)
}

// server starts, signals and reaps processes on behalf of the owner.
type server struct {
	mu    sync.Mutex // also held across a fork, so that reap cannot see an unregistered PID
	out   *json.Encoder
	names map[int]string // by pid
	pids  map[string]int
}

// runInit is the main function of init.
func runInit() error {
	unix.CloseOnExec(ownerFD)
	// Mounts made in the box stay in the box.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	return Serve(os.NewFile(ownerFD, "owner"))
}

// Serve handles the owner's requests until the connection closes. The caller must be PID 1 of a box or
// a VM.
func Serve(owner io.ReadWriter) error {
	s := &server{out: json.NewEncoder(owner), names: map[int]string{}, pids: map[string]int{}}
	children := make(chan os.Signal, 1)
	ossignal.Notify(children, unix.SIGCHLD)
	go s.reap(children)
	if err := linkUp("lo"); err != nil {
		return err
	}
	for d := json.NewDecoder(owner); ; {
		var r request
		if err := d.Decode(&r); err == io.EOF {
			return nil
		} else if err != nil {
			return fmt.Errorf("read request: %w", err)
		}
		m := message{ID: r.ID}
		if err := s.handle(r); err != nil {
			m.Error = err.Error()
		}
		s.send(m)
	}
}

// send writes a message to the owner. If that fails, the owner is gone and Serve is about to return.
func (s *server) send(m message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.out.Encode(m)
}

func (s *server) handle(r request) error {
	switch {
	case r.Root != nil:
		return r.Root.enter()
	case r.Start != nil:
		return s.start(*r.Start)
	case r.Signal != nil:
		return s.signal(*r.Signal)
	case r.Memory != nil:
		return unix.Mount("tmpfs", *r.Memory, "tmpfs", 0, "")
	case r.Forward != nil:
		return serveForward(*r.Forward)
	case r.Ping:
		return nil
	default:
		return fmt.Errorf("unknown request %d", r.ID)
	}
}

func (s *server) start(p Process) error {
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	pid, err := syscall.ForkExec(p.Args[0], p.Args, &syscall.ProcAttr{
		Dir:   "/",
		Env:   p.Env,
		Files: []uintptr{null.Fd(), log.Fd(), log.Fd()},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return fmt.Errorf("start %s: %w", p.Args[0], err)
	}
	s.names[pid] = p.Name
	s.pids[p.Name] = pid
	return nil
}

func (s *server) signal(r signal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	pid, ok := s.pids[r.Name]
	if !ok {
		return fmt.Errorf("signal %s: not running", r.Name)
	}
	return syscall.Kill(pid, r.Signal)
}

// reap collects exited children, including orphans such as containerd shims.
func (s *server) reap(children <-chan os.Signal) {
	for range children {
		for {
			var status syscall.WaitStatus
			s.mu.Lock()
			pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
			name := s.names[pid]
			if pid > 0 && name != "" {
				delete(s.names, pid)
				delete(s.pids, name)
			}
			s.mu.Unlock()
			if err == syscall.EINTR { // a bare errno
				continue
			}
			if pid <= 0 {
				break
			}
			if name != "" {
				s.send(message{Exited: name, Status: statusText(status)})
			}
		}
	}
}

func statusText(s syscall.WaitStatus) string {
	if s.Signaled() {
		return "signal: " + s.Signal().String()
	}
	return fmt.Sprintf("exit status %d", s.ExitStatus())
}

// serveForward accepts connections on an inherited listener for the life of the box.
func serveForward(f forward) error {
	unix.CloseOnExec(f.FD)
	file := os.NewFile(uintptr(f.FD), "listener")
	l, err := net.FileListener(file)
	file.Close()
	if err != nil {
		return fmt.Errorf("take listener %d: %w", f.FD, err)
	}
	go Relay(l, f.To)
	return nil
}

// Relay forwards a TCP listener's connections to an address in this process's network namespace, until the
// listener is closed.
func Relay(l net.Listener, to string) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go proxy(conn, to)
	}
}

// proxy copies data in both directions until both are closed.
func proxy(outer net.Conn, to string) {
	defer outer.Close()
	inner, err := net.Dial("tcp", to)
	if err != nil {
		return // the client sees a closed connection
	}
	defer inner.Close()
	done := make(chan struct{}, 2)
	pipe := func(dst, src net.Conn) {
		io.Copy(dst, src) // any error ends the connection
		dst.(*net.TCPConn).CloseWrite()
		done <- struct{}{}
	}
	go pipe(inner, outer)
	go pipe(outer, inner)
	<-done
	<-done
}

func linkUp(name string) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open socket for %s: %w", name, err)
	}
	defer unix.Close(fd)
	r, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}
	r.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, r); err != nil {
		return fmt.Errorf("set %s up: %w", name, err)
	}
	return nil
}
