// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package box runs processes in namespaces that cannot outlive the process that created them.
//
// A box is an init process in new network, mount, PID, UTS and IPC namespaces, plus its children. The
// creator, called the owner, controls it over a socket pair. When the owner exits, even by SIGKILL,
// the socket closes and init exits. The kernel then kills the other processes and releases the mounts
// and links. There are no PID files or entries in /run/netns to clean up.
//
// Init is a re-execution of the owner's binary, so main must call Init first.
package box

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// initName is argv[0] of a box's init process.
const initName = "weft-lab-init"

// request is a message to init. Exactly one field besides ID is set.
type request struct {
	ID      int      `json:"id"`
	Root    *Root    `json:"root,omitempty"`
	Start   *Process `json:"start,omitempty"`
	Signal  *signal  `json:"signal,omitempty"`
	Forward *forward `json:"forward,omitempty"`
	Memory  *string  `json:"memory,omitempty"` // directory to mount a tmpfs on
	Ping    bool     `json:"ping,omitempty"`
}

// Process describes a process to run in a box.
type Process struct {
	Name string   `json:"name"` // unique among the running processes
	Args []string `json:"args"`
	Env  []string `json:"env"`
	Log  string   `json:"log"` // path in the box that stdout and stderr are appended to
}

type signal struct {
	Name   string         `json:"name"`
	Signal syscall.Signal `json:"signal"`
}

// forward asks init to proxy connections from a listener to an address inside the box.
type forward struct {
	FD int    `json:"fd"` // in the init process
	To string `json:"to"`
}

// message is a response from init or, if Exited is set, an exit notification.
type message struct {
	ID     int    `json:"id,omitempty"`
	Error  string `json:"error,omitempty"`
	Exited string `json:"exited,omitempty"` // name of the process
	Status string `json:"status,omitempty"`
}

// Box is the owner's handle to a box.
type Box struct {
	name string
	cmd  *exec.Cmd // the init process; nil for a VM
	conn net.Conn
	gone chan struct{} // closed when init has exited

	writing sync.Mutex // one request at a time on the socket
	mu      sync.Mutex
	nextID  int
	pending map[int]chan error  // unanswered requests; nil once init has exited
	running map[string]*Running // nil once init has exited
}

// Running is a process that was started in a box.
type Running struct {
	name   string
	done   chan struct{}
	status string
}

const success = "exit status 0"

// Done returns a channel that is closed when the process exits.
func (r *Running) Done() <-chan struct{} { return r.done }

// Status returns the exit status. It is valid once Done is closed.
func (r *Running) Status() string { return r.status }

// New creates a box whose init writes errors to log. The listeners are passed to init for use with
// Forward. A socket stays in the namespace it was created in, so the box can accept connections from
// the host without a link to it.
func New(name string, log *os.File, listeners ...*net.TCPListener) (*Box, error) {
	ours, theirs, err := socketPair()
	if err != nil {
		return nil, fmt.Errorf("make socket of box %s: %w", name, err)
	}
	defer theirs.Close()
	files := []*os.File{theirs}
	for _, l := range listeners {
		f, err := l.File()
		if err != nil {
			ours.Close()
			return nil, fmt.Errorf("pass listener to box %s: %w", name, err)
		}
		defer f.Close()
		files = append(files, f)
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{initName, name}
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.Dir = "/"
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.ExtraFiles = files
	cmd.SysProcAttr = namespaces()
	if err := cmd.Start(); err != nil {
		ours.Close()
		return nil, fmt.Errorf("start box %s: %w", name, err)
	}
	return newClient(name, cmd, ours), nil
}

// Connect returns a Box for a VM whose init calls Serve on the other end of conn. The caller must stop
// the VM itself.
func Connect(name string, conn net.Conn) *Box { return newClient(name, nil, conn) }

func newClient(name string, pid1 *exec.Cmd, conn net.Conn) *Box {
	b := &Box{
		name:    name,
		cmd:     pid1,
		conn:    conn,
		gone:    make(chan struct{}),
		pending: map[int]chan error{},
		running: map[string]*Running{},
	}
	go b.readLoop()
	return b
}

// namespaces returns the process attributes of init. Unprivileged users also get a user namespace,
// which is enough to run a control plane.
func namespaces() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{
		// Only the owner should receive Ctrl-C, so that it can stop its boxes in order.
		Setsid: true,
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS | unix.CLONE_NEWNET |
			unix.CLONE_NEWUTS | unix.CLONE_NEWIPC,
	}
	if os.Geteuid() != 0 {
		attr.Cloneflags |= unix.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return attr
}

func socketPair() (net.Conn, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "box"), os.NewFile(uintptr(fds[1]), "owner")
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		theirs.Close()
		return nil, nil, err
	}
	return conn, theirs, nil
}

// PID returns the host PID of init, or 0 for a VM.
func (b *Box) PID() int {
	if b.cmd == nil {
		return 0
	}
	return b.cmd.Process.Pid
}

// Gone returns a channel that is closed when init has exited.
func (b *Box) Gone() <-chan struct{} { return b.gone }

// readLoop handles messages until init exits.
func (b *Box) readLoop() {
	for d := json.NewDecoder(b.conn); ; {
		var m message
		if d.Decode(&m) != nil {
			break
		}
		b.dispatch(m)
	}
	if b.cmd != nil {
		b.cmd.Wait() // the exit status does not matter
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, answer := range b.pending {
		answer <- b.exited()
	}
	b.pending = nil

	for _, r := range b.running {
		r.status = "ended with its box"
		close(r.done)
	}
	b.running = nil
	close(b.gone)
}

func (b *Box) exited() error { return fmt.Errorf("box %s has exited", b.name) }

func (b *Box) dispatch(m message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m.Exited != "" {
		if r := b.running[m.Exited]; r != nil {
			delete(b.running, m.Exited)
			r.status = m.Status
			close(r.done)
		}
		return
	}
	answer := b.pending[m.ID]
	delete(b.pending, m.ID)
	if answer == nil {
		return
	}
	if m.Error != "" {
		answer <- fmt.Errorf("box %s: %s", b.name, m.Error)
	}
	close(answer)
}

// answerTimeout limits a request. A VM answers the first one only when it has booted.
const answerTimeout = 5 * time.Minute

// call sends a request and waits for the response.
func (b *Box) call(r request) error {
	b.mu.Lock()
	if b.pending == nil {
		b.mu.Unlock()
		return b.exited()
	}
	b.nextID++
	r.ID = b.nextID
	answer := make(chan error, 1)
	b.pending[r.ID] = answer
	b.mu.Unlock()

	b.writing.Lock()
	err := json.NewEncoder(b.conn).Encode(r)
	b.writing.Unlock()
	if err != nil {
		return fmt.Errorf("send request to box %s: %w", b.name, err)
	}
	select {
	case err := <-answer:
		return err
	case <-time.After(answerTimeout):
		b.conn.SetDeadline(time.Now()) // later requests fail without waiting
		return fmt.Errorf("box %s did not answer within %s", b.name, answerTimeout)
	}
}

// Ping returns nil once init has answered a request that does nothing.
func (b *Box) Ping() error { return b.call(request{Ping: true}) }

// SetRoot switches the box to its own root file system.
func (b *Box) SetRoot(r Root) error { return b.call(request{Root: &r}) }

// Memory mounts a tmpfs on dir inside the box.
func (b *Box) Memory(dir string) error { return b.call(request{Memory: &dir}) }

// Forward proxies connections from the nth listener passed to New to an address inside the box.
func (b *Box) Forward(n int, to string) error {
	return b.call(request{Forward: &forward{FD: firstListener + n, To: to}})
}

// Start starts a process in the box.
func (b *Box) Start(p Process) (*Running, error) {
	r := &Running{name: p.Name, done: make(chan struct{})}
	b.mu.Lock()
	if b.running == nil || b.running[p.Name] != nil {
		b.mu.Unlock()
		return nil, fmt.Errorf("box %s has exited or is already running %s", b.name, p.Name)
	}
	b.running[p.Name] = r
	b.mu.Unlock()
	if err := b.call(request{Start: &p}); err != nil {
		b.mu.Lock()
		delete(b.running, p.Name)
		b.mu.Unlock()
		return nil, err
	}
	return r, nil
}

// Run starts a process, waits for it, and returns an error unless it exits with status 0.
func (b *Box) Run(ctx context.Context, p Process) error {
	r, err := b.Start(p)
	if err != nil {
		return err
	}
	select {
	case <-r.done:
	case <-ctx.Done():
		return fmt.Errorf("wait for %s: %w", p.Name, context.Cause(ctx))
	}
	if r.status != success {
		return fmt.Errorf("run %s: %s, see %s", p.Name, r.status, p.Log)
	}
	return nil
}

// Signal sends a signal to the named process.
func (b *Box) Signal(name string, s syscall.Signal) error {
	return b.call(request{Signal: &signal{Name: name, Signal: s}})
}

// End signals the named process and waits for it to exit. It returns nil if the process is not
// running.
func (b *Box) End(ctx context.Context, name string, s syscall.Signal) error {
	b.mu.Lock()
	r := b.running[name]
	b.mu.Unlock()
	if r == nil {
		return nil
	}
	if err := b.Signal(name, s); err != nil {
		return err
	}
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for %s to exit: %w", name, context.Cause(ctx))
	}
}

// Kill is End with SIGKILL and a fixed timeout.
func (b *Box) Kill(name string) error {
	b.mu.Lock()
	r := b.running[name]
	b.mu.Unlock()
	if r == nil {
		return nil
	}
	if err := b.Signal(name, syscall.SIGKILL); err != nil {
		return err
	}
	select {
	case <-r.done:
		return nil
	case <-time.After(closeTimeout):
		return fmt.Errorf("box %s: timed out waiting for %s to exit", b.name, name)
	}
}

// Close kills all processes in the box and waits for init to exit.
func (b *Box) Close() error {
	if socket, ok := b.conn.(*net.UnixConn); ok {
		socket.CloseWrite() // init is killed below anyway
	}
	if b.cmd == nil {
		return b.conn.Close()
	}
	b.cmd.Process.Kill() // it may have exited already
	select {
	case <-b.gone:
	case <-time.After(closeTimeout):
		return fmt.Errorf("timed out waiting for box %s (pid %d) to exit: one of its processes is stuck in the kernel", b.name, b.PID())
	}
	return b.conn.Close()
}

// closeTimeout limits the wait after SIGKILL, which normally takes well under a second.
const closeTimeout = 30 * time.Second

var _ io.Closer = (*Box)(nil)
