// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/cli"
	"github.com/weftnet/weft/internal/cli/input"
)

// Options configures Run.
type Options struct {
	Input    input.Options
	BinDirs  []string      // CNI plugin directories
	StateDir string        // records a kept sandbox; defaults to the user's cache
	Cut      string        // host link to set down before probing
	Keep     bool          // leave the pods running
	Timeout  time.Duration // excludes teardown
	// NodeLabels select among the ranges and routes of weft-ipam. Without any, the first ones apply.
	NodeLabels map[string]string
	// Command starts Inside in a new process.
	Command []string
	Stderr  io.Writer // progress
}

// ForbiddenError means that the user may not create namespaces. Hint suggests a remedy.
type ForbiddenError struct {
	Err  error
	Hint string
}

func (e *ForbiddenError) Error() string { return fmt.Sprintf("%v\n%s", e.Err, e.Hint) }

// Unwrap returns the cause.
func (e *ForbiddenError) Unwrap() error { return e.Err }

// stopTime is how long the child may take to exit once asked to.
const stopTime = teardownTimeout + 15*time.Second

// Run attaches and probes the pods. If ctx is cancelled, it tears them down and returns a partial
// report.
func Run(ctx context.Context, opts Options) (*Report, error) {
	o := request{Cut: opts.Cut, Keep: opts.Keep, Timeout: opts.Timeout, NodeLabels: opts.NodeLabels}
	err := o.readInput(ctx, opts.Input, opts.Stderr)
	if err == nil {
		o.BinDirs, err = pluginDirs(opts.BinDirs)
	}
	if err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	var keepDir *keepDir
	if opts.Keep {
		if keepDir, err = openKeepDir(opts.StateDir); err != nil {
			return nil, err
		}
		defer keepDir.close()
	}
	c, err := start(opts, o, keepDir)
	if err != nil {
		return nil, err
	}
	defer c.control.Close()
	return c.await(ctx, opts, keepDir)
}

// child is the parent's handle on the sandbox process.
type child struct {
	cmd     *exec.Cmd
	user    bool     // has its own user namespace
	control *os.File // closing it starts the teardown
	answer  chan childResult
}

type childResult struct {
	answer answer
	err    error
}

// start starts the child and sends it the request.
func start(opts Options, req request, keepDir *keepDir) (*child, error) {
	requests, control, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("create pipe: %w", err)
	}
	defer requests.Close()
	answers, answerEnd, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create pipe: %w", err), control.Close())
	}
	defer answerEnd.Close()
	cmd, user, err := startIn(opts, []*os.File{requests, answerEnd}, keepDir)
	if err != nil {
		return nil, errors.Join(forbidden(fmt.Errorf("create namespaces: %w", err)), control.Close(), answers.Close())
	}
	c := &child{cmd: cmd, user: user, control: control, answer: make(chan childResult, 1)}
	go func() {
		defer answers.Close()
		var a childResult
		a.err = json.NewDecoder(answers).Decode(&a.answer)
		c.answer <- a
	}()
	if err := json.NewEncoder(control).Encode(req); err != nil {
		return nil, errors.Join(fmt.Errorf("send request to the sandbox process: %w", err), c.kill())
	}
	return c, nil
}

// startIn starts the child. On EPERM it retries with a user namespace, which unprivileged users need,
// as does root in many containers.
func startIn(opts Options, files []*os.File, keepDir *keepDir) (cmd *exec.Cmd, user bool, err error) {
	if keepDir != nil {
		files = append(files, keepDir.log)
	}
	for _, user = range []bool{false, true} {
		cmd = exec.Command(opts.Command[0], opts.Command[1:]...)
		// An *os.File is inherited directly, so a kept sandbox can outlive this process.
		cmd.Stderr = opts.Stderr
		cmd.ExtraFiles = files
		cmd.SysProcAttr = attributes(user)
		if err = cmd.Start(); !errors.Is(err, unix.EPERM) {
			break
		}
	}
	return cmd, user, err
}

// attributes gives the child its namespaces and its own session, so that Ctrl-C reaches only the
// parent.
func attributes(user bool) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{
		Setsid:       true,
		Cloneflags:   unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWIPC,
		Unshareflags: unix.CLONE_NEWNS, // unlike in Cloneflags, the mounts become private
	}
	if user {
		attr.Cloneflags |= unix.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getegid(), Size: 1}}
	}
	return attr
}

// await waits for the report, and requests the teardown if ctx is cancelled.
func (c *child) await(ctx context.Context, opts Options, keepDir *keepDir) (*Report, error) {
	var got childResult
	select {
	case got = <-c.answer:
	case <-ctx.Done():
		if err := c.control.Close(); err != nil {
			return nil, errors.Join(fmt.Errorf("take down: %w", err), c.kill())
		}
		select {
		case got = <-c.answer:
		case <-time.After(stopTime):
			return nil, errors.Join(fmt.Errorf("teardown did not finish in %s; the sandbox was killed", stopTime), c.kill())
		}
	}
	switch {
	case got.err != nil:
		return nil, errors.Join(fmt.Errorf("run sandbox: the child process exited without a result: %w", got.err), c.kill())
	case got.answer.Forbidden:
		return nil, errors.Join(&ForbiddenError{Err: errors.New(got.answer.Error), Hint: hint(os.Geteuid(), os.ReadFile)}, c.kill())
	case got.answer.Report == nil:
		return nil, errors.Join(errors.New(got.answer.Error), c.kill())
	case opts.Keep && !got.answer.Report.TakenDown:
		return got.answer.Report, c.detach(got.answer.Report, opts.StateDir, keepDir)
	}
	if err := c.cmd.Wait(); err != nil {
		return nil, fmt.Errorf("run sandbox: %w", err)
	}
	return got.answer.Report, nil
}

// detach records the child and leaves it running.
func (c *child) detach(r *Report, stateDir string, keepDir *keepDir) error {
	keeper, err := newKeeper(c.cmd.Process.Pid, c.user)
	if err == nil {
		err = keepDir.saveKeeper(keeper)
	}
	if err == nil {
		_, err = c.control.WriteString("k\n")
	}
	if err != nil {
		return errors.Join(fmt.Errorf("keep sandbox: %w", err), c.kill())
	}
	keeper.down = downCommand(stateDir)
	r.Keeper = keeper
	return c.cmd.Process.Release()
}

// kill kills the child. It is PID 1, so the kernel kills the rest of the sandbox.
func (c *child) kill() error {
	if err := c.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("end sandbox: %w", err)
	}
	// The exit status is of no interest after a kill.
	if err := c.cmd.Wait(); err != nil {
		if _, ok := errors.AsType[*exec.ExitError](err); !ok {
			return fmt.Errorf("end sandbox: %w", err)
		}
	}
	return nil
}

// forbidden adds a remedy to permission errors.
func forbidden(err error) error {
	for _, cause := range []error{unix.EPERM, unix.EACCES, unix.ENOSPC, unix.EUSERS, unix.EINVAL} {
		if errors.Is(err, cause) {
			return &ForbiddenError{Err: err, Hint: hint(os.Geteuid(), os.ReadFile)}
		}
	}
	return err
}

// hint explains how to allow namespaces, naming the sysctls that currently forbid them.
func hint(uid int, read func(path string) ([]byte, error)) string {
	if uid == 0 {
		return "Root lacks the capabilities to create namespaces here. In a container, use docker run --privileged."
	}
	var b strings.Builder
	b.WriteString("This system does not let unprivileged users create namespaces. Run the command with sudo, or allow it:")
	found := false
	for _, setting := range []struct{ name, forbids, allow string }{
		{"kernel.unprivileged_userns_clone", "0", "1"},
		{"kernel.apparmor_restrict_unprivileged_userns", "1", "0"},
		{"user.max_user_namespaces", "0", "10000"},
	} {
		value, err := read("/proc/sys/" + strings.ReplaceAll(setting.name, ".", "/"))
		if err == nil && string(bytes.TrimSpace(value)) == setting.forbids {
			found = true
			fmt.Fprintf(&b, "\n  sysctl -w %s=%s    # it is %s", setting.name, setting.allow, setting.forbids)
		}
	}
	if !found {
		b.WriteString(" user and mount namespaces must be permitted (in a container: by its seccomp profile).")
	}
	return b.String()
}
