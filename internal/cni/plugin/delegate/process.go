// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/errtext"
	"github.com/weftnet/weft/internal/host/proc"
	"github.com/weftnet/weft/internal/wake"
)

const (
	maxStdout = 32 << 20  // for any command; a result has the lower limit MaxResult
	maxStderr = 256 << 10 // bytes of one plugin's stderr that are forwarded
	maxText   = 4 << 10   // bytes of each text of an Error
	// killTimeout bounds the search for processes that a killed plugin left behind.
	killTimeout = 2 * time.Second
	// An installer may be writing the binary (ETXTBSY). Retry with backoff, for 1.3 s in total.
	busyTries = 8
)

// errFlood is the reason for killing a plugin that prints too much.
var errFlood = errors.New("output exceeds 32 MiB")

// process is one run of one plugin.
type process struct {
	path    string
	env     []string
	stdin   []byte
	inherit []*os.File
	stderr  *proc.Log
	started func(Group)
	admit   func() error
	killed  func()
}

// admitError wraps an error from Call.Admit.
type admitError struct{ error }

// run executes the plugin. It returns the plugin's stdout even with an error.
func (p *process) run(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	out := &capture{limit: maxStdout, onFull: cancel}
	child, stdin, err := p.start(ctx, out)
	if err != nil {
		return nil, fmt.Errorf("start: %w", err)
	}

	if p.started != nil {
		p.started(groupOf(child.PID))
	}
	if p.admit != nil {
		if err := p.admit(); err != nil {
			child.Kill()
			_ = child.Wait() // reports the kill
			return nil, &admitError{err}
		}
	}
	go func() {
		// A plugin need not read its input. Wait closes the pipe, which ends a blocked write.
		_, _ = stdin.Write(p.stdin)
		_ = stdin.Close()
	}()

	child.AwaitExit()
	interrupted := context.Cause(ctx)
	if interrupted != nil {
		child.Kill()
		p.killDetached(ctx)
	}
	err = child.Wait()

	if out.full {
		return nil, errFlood
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && !exit.Exited() && interrupted != nil {
		err = fmt.Errorf("killed with its process group: %w", interrupted)
	}
	return out.buf.Bytes(), err
}

// killDetached calls KillDetached, unless the caller takes care of that.
func (p *process) killDetached(ctx context.Context) {
	if p.killed != nil {
		p.killed()
	} else if len(p.inherit) > 0 {
		if err := KillDetached(ctx, p.inherit[0]); err != nil {
			fmt.Fprintln(p.stderr, err)
		}
	}
}

// start starts the plugin and returns its stdin. It retries while the binary is being written.
func (p *process) start(ctx context.Context, stdout io.Writer) (*proc.Child, io.WriteCloser, error) {
	backoff := wake.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for try := 0; ctx.Err() == nil; try++ {
		cmd := &exec.Cmd{Path: p.path, Env: p.env, Stdout: stdout, Stderr: p.stderr, ExtraFiles: p.inherit}
		if slices.Contains(p.env, "CNI_COMMAND=GC") {
			// ADDs resume when weft-cni dies. A plugin that went on with the old list of valid attachments
			// would free their addresses, and no record names it for a later call to stop.
			proc.DieWithParent(cmd)
		}
		stdin, err := cmd.StdinPipe()
		if err != nil {
			return nil, nil, err
		}
		child, err := proc.Start(ctx, cmd)
		if !errors.Is(err, syscall.ETXTBSY) || try+1 == busyTries {
			return child, stdin, err
		}
		backoff.Wait(ctx)
	}
	return nil, nil, context.Cause(ctx)
}

// failure fills in how the plugin failed, preferring the CNI error that it printed.
func (p *process) failure(failed *Error, stdout []byte, err error) *Error {
	failed.Err = err
	if errors.Is(err, errFlood) {
		failed.Code, failed.Msg = uint(cnierr.Result), err.Error()
		return failed
	}
	failed.Code = uint(cnierr.Delegate)
	if e, ok := parseError(stdout); ok {
		failed.Code = e.Code
		failed.Msg = e.Msg
		failed.Details = e.Details
		if text := p.stderr.Tail(); text != "" { // the plugins of one call share stderr, and their lines name no plugin
			fmt.Fprintf(p.stderr, "\n%s%s: %s\n", cnierr.FailedPluginLog, filepath.Base(p.path), cnierr.Bound(text, maxText))
		}
		return failed
	}
	failed.Msg = err.Error()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		failed.Msg = fmt.Sprintf("failed without a CNI error (%v)", exit)
	}
	if text := p.stderr.Tail(); text != "" {
		failed.Msg += "; stderr: " + cnierr.Bound(text, maxText)
	} else if text := bytes.TrimSpace(stdout); len(text) > 0 {
		failed.Msg += "; stdout: " + cnierr.Quote(string(text))
	}
	return failed
}

// parseError parses a CNI error: an object with a code or a message. A missing or zero code becomes
// cnierr.Delegate.
func parseError(stdout []byte) (e Error, ok bool) {
	var object struct {
		Code    *uint  `json:"code"`
		Msg     string `json:"msg"`
		Details string `json:"details"`
	}
	if json.Unmarshal(stdout, &object) != nil {
		return e, false
	}
	if object.Code != nil {
		e.Code = *object.Code
	}
	if e.Code == 0 && object.Msg == "" {
		return e, false
	}
	e.Code = cmp.Or(e.Code, uint(cnierr.Delegate))
	e.Msg, e.Details = errtext.Truncate(object.Msg, maxText, "…"), errtext.Truncate(object.Details, maxText, "…")
	return e, true
}

// capture is a buffer that calls onFull and fails when its limit is exceeded.
type capture struct {
	buf    bytes.Buffer
	limit  int
	full   bool
	onFull func()
}

func (c *capture) Write(b []byte) (int, error) {
	if c.buf.Len()+len(b) > c.limit {
		c.full = true
		c.onFull()
		return 0, errFlood
	}
	return c.buf.Write(b)
}
