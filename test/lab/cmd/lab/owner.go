// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/weftnet/weft/test/lab"
)

const (
	ownerCommand   = "own"  // internal: runs the background process that owns the cluster
	installCommand = "weft" // requests on the owner's socket
	downCommand    = "down"
	progressFD     = 3 // pipe on which the owner reports startup progress to "lab up"
)

// state is written by the owner and read by the other commands.
type state struct {
	Kubeconfig string         `json:"kubeconfig"`
	Kubectl    []string       `json:"kubectl"`
	Nodes      map[string]int `json:"nodes"` // name to pid
}

func statePath() (string, error) { return cachePath("up.json") }

func cachePath(name string) (string, error) {
	cache, err := lab.Cache()
	if err != nil {
		return "", err
	}
	return filepath.Join(cache, name), os.MkdirAll(cache, 0o755)
}

// up starts the owner, detached, and shows its progress until the cluster is up.
func up(ctx context.Context, nodes int) error {
	if _, err := roundTrip("ping"); err == nil {
		return errors.New("a cluster is already running; stop it with \"lab down\"")
	}
	if err := lab.Build(ctx, lab.OptionsFromEnv()); err != nil {
		return err
	}

	logPath, err := cachePath("up.log")
	if err != nil {
		return err
	}
	log, err := os.Create(logPath)
	if err != nil {
		return err
	}
	defer log.Close()
	progress, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer progress.Close()

	owner := exec.Command("/proc/self/exe", ownerCommand, "--nodes="+strconv.Itoa(nodes))
	owner.Stdout = log
	owner.Stderr = log
	owner.ExtraFiles = []*os.File{theirs}
	owner.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := owner.Start(); err != nil {
		return err
	}
	theirs.Close()

	stop := context.AfterFunc(ctx, func() { owner.Process.Signal(syscall.SIGTERM) }) // it may have exited already
	defer stop()
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		if kubeconfig, ok := strings.CutPrefix(lines.Text(), "KUBECONFIG="); ok {
			fmt.Println("KUBECONFIG=" + kubeconfig)
			return owner.Process.Release()
		}
		fmt.Fprintln(os.Stderr, lines.Text())
	}
	return fmt.Errorf("up: the cluster did not start, see %s", logPath)
}

// own starts a cluster and keeps it running until "lab down" or a signal.
func own(ctx context.Context, nodes int) error {
	progress := os.NewFile(progressFD, "progress")
	syscall.CloseOnExec(progressFD)
	// Keep logging if "lab up" exits early and closes the pipe.
	out := io.MultiWriter(os.Stderr, bestEffortWriter{progress})

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	socket, err := listen()
	if err != nil {
		return err
	}
	defer socket.Close()

	options := lab.OptionsFromEnv()
	options.Progress = out
	cp, err := lab.Up(ctx, options, nodes)
	if err != nil {
		fmt.Fprintln(out, "lab:", err)
		return err
	}
	defer cp.Stop() // the next lab removes any leftovers
	if err := publish(cp); err != nil {
		fmt.Fprintln(out, "lab:", err)
		return err
	}
	path, _ := statePath()
	defer os.Remove(path)

	go serve(ctx, socket, cp, cancel)
	fmt.Fprintln(out, "KUBECONFIG="+cp.Kubeconfig)
	progress.Close()
	<-ctx.Done()
	return nil
}

// bestEffortWriter ignores write errors.
type bestEffortWriter struct{ io.Writer }

func (d bestEffortWriter) Write(p []byte) (int, error) {
	d.Writer.Write(p) // see the type's comment
	return len(p), nil
}

func publish(cp *lab.ControlPlane) error {
	s := state{Kubeconfig: cp.Kubeconfig, Kubectl: cp.KubectlProgram(), Nodes: map[string]int{}}
	for _, n := range cp.Nodes() {
		s.Nodes[n.Name] = n.PID()
	}
	content, err := json.Marshal(s)
	if err != nil {
		return err
	}
	path, err := statePath()
	if err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

// socketAddress returns an abstract address, which leaves no stale file if the owner is killed.
func socketAddress() (*net.UnixAddr, error) {
	path, err := cachePath("")
	return &net.UnixAddr{Net: "unix", Name: "@weft-lab:" + path}, err
}

func listen() (*net.UnixListener, error) {
	address, err := socketAddress()
	if err != nil {
		return nil, err
	}
	return net.ListenUnix("unix", address)
}

// serve handles one-line requests. The response is an error message, or empty on success.
func serve(ctx context.Context, socket *net.UnixListener, cp *lab.ControlPlane, end func()) {
	for {
		conn, err := socket.AcceptUnix()
		if err != nil {
			return
		}
		line, _ := bufio.NewReader(conn).ReadString('\n')
		switch strings.TrimSpace(line) {
		case installCommand:
			if err := cp.InstallWeft(ctx); err != nil {
				fmt.Fprint(conn, err)
			}
		case downCommand:
			end()
			continue // leave the connection open, so that the client waits until this process exits
		}
		conn.Close()
	}
}

// roundTrip sends a request to the owner and reads until the connection closes.
func roundTrip(command string) (string, error) {
	address, err := socketAddress()
	if err != nil {
		return "", err
	}
	conn, err := net.DialUnix("unix", nil, address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	fmt.Fprintln(conn, command)
	text, err := io.ReadAll(conn)
	if errors.Is(err, syscall.ECONNRESET) {
		err = nil
	}
	return string(text), err
}

func request(_ context.Context, command string) error {
	text, err := roundTrip(command)
	if err != nil {
		return errNotUp
	}
	if text != "" {
		return errors.New(text)
	}
	return nil
}

var errNotUp = errors.New("no cluster is running; start one with \"lab up\"")

// down stops the cluster, if there is one, and cleans up after killed ones.
func down(ctx context.Context) error {
	if err := request(ctx, downCommand); err != nil && !errors.Is(err, errNotUp) {
		return err
	}
	return lab.Reap()
}

func current() (state, error) {
	if _, err := roundTrip("ping"); err != nil {
		return state{}, errNotUp
	}
	path, err := statePath()
	if err != nil {
		return state{}, err
	}
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return state{}, errNotUp
	}
	if err != nil {
		return state{}, err
	}
	var s state
	return s, json.Unmarshal(content, &s)
}

// execute runs a command on a node, attached to the standard streams.
func execute(ctx context.Context, node string, args []string) error {
	s, err := current()
	if err != nil {
		return err
	}
	pid, ok := s.Nodes[node]
	if !ok {
		return fmt.Errorf("exec: unknown node %s", node)
	}
	cmd := lab.CommandIn(ctx, args...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := lab.StartIn(pid, cmd); err != nil {
		return err
	}
	return cmd.Wait()
}

func kubectl(ctx context.Context, args []string) error {
	s, err := current()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, s.Kubectl[0], append(s.Kubectl[1:], args...)...)
	cmd.Env = append(os.Environ(), "KUBECONFIG="+s.Kubeconfig)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}
