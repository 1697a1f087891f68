// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/proc"
)

// Keeper is the process that keeps a sandbox.
type Keeper struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // start time in clock ticks, which detects PID reuse
	User  bool   `json:"user"`  // has its own user namespace

	down string // the command that stops it
}

// newKeeper identifies a running process.
func newKeeper(pid int, user bool) (*Keeper, error) {
	stat, err := proc.ReadStat(pid)
	if err != nil {
		return nil, fmt.Errorf("read process: %w", err)
	}
	return &Keeper{PID: pid, Start: stat.Start, User: user}, nil
}

func (k *Keeper) process() journal.Process { return journal.Process{PID: k.PID, Start: k.Start} }

// Enter returns a command that opens a shell in the network namespace at path.
func (k *Keeper) Enter(path string) string {
	user := ""
	if k.User {
		user = " -U --preserve-credentials"
	}
	return fmt.Sprintf("nsenter -t %d%s -m -p -n nsenter --net=%s sh", k.PID, user, shellWord(path))
}

// keepDir is the directory that records one kept sandbox.
type keepDir struct {
	dir  string
	lock *os.File
	log  *os.File // the keeper's stderr and final report
}

const (
	holderFile = "holder.json"
	logFile    = "log"
)

// ErrKept means that a kept sandbox is already running.
var ErrKept = errors.New("a sandbox started with --keep is already running")

// ErrNotKept means that no kept sandbox is running.
var ErrNotKept = errors.New("no sandbox started with --keep is running")

// openKeepDir locks the directory and fails if it records a running sandbox.
func openKeepDir(dir string) (*keepDir, error) {
	given := dir
	dir, err := stateHome(dir)
	if err != nil {
		return nil, err
	}
	p := &keepDir{dir: dir}
	if p.lock, err = lock(dir); err != nil {
		return nil, err
	}
	if h, err := loadKeeper(dir); err == nil && journal.Alive(h.process()) {
		return nil, errors.Join(fmt.Errorf("%w (process %d); delete it first with: %s", ErrKept, h.PID, downCommand(given)), p.lock.Close())
	}
	p.log, err = os.OpenFile(filepath.Join(dir, logFile), os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open log of the sandbox: %w", err), p.lock.Close())
	}
	return p, nil
}

// lock excludes other "run --keep" and "down" commands until the file is closed. The directory can
// record only one sandbox, so a second would be lost.
func lock(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("use state directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = errors.New("another weft sandbox command is using this directory; wait for that command to finish")
		}
		return nil, errors.Join(fmt.Errorf("lock state directory %s: %w", dir, err), f.Close())
	}
	return f, nil
}

// downCommand returns the command that stops the sandbox recorded in stateDir.
func downCommand(stateDir string) string {
	if stateDir == "" {
		return "weft sandbox down"
	}
	return "weft sandbox down --state-dir " + shellWord(stateDir)
}

// shellWord quotes text for a POSIX shell.
func shellWord(text string) string {
	if text != "" && !strings.ContainsFunc(text, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._-+,@%:=", r)
	}) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

func (d *keepDir) close() {
	d.log.Close()
	d.lock.Close()
}

func (d *keepDir) saveKeeper(keeper *Keeper) error {
	data, err := json.Marshal(keeper)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(d.dir, holderFile), append(data, '\n'), 0o600)
}

func loadKeeper(dir string) (*Keeper, error) {
	data, err := os.ReadFile(filepath.Join(dir, holderFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNotKept
	}
	if err != nil {
		return nil, fmt.Errorf("read kept sandbox: %w", err)
	}
	h := &Keeper{}
	if err := json.Unmarshal(data, h); err != nil {
		return nil, fmt.Errorf("read kept sandbox: %w", err)
	}
	return h, nil
}

// stateHome creates dir, private to the user, and rejects one that another user owns. It defaults to
// the user's cache or, failing that, the temporary directory.
func stateHome(dir string) (string, error) {
	if dir == "" {
		dir = filepath.Join(os.TempDir(), fmt.Sprintf("weft-%d", os.Geteuid()), "sandbox")
		cache, err := os.UserCacheDir()
		if err == nil {
			err = os.MkdirAll(cache, 0o700)
		}
		if err == nil {
			dir = filepath.Join(cache, "weft", "sandbox")
		}
	}
	file, err := journal.PrivateDir(dir)
	if err != nil {
		return "", fmt.Errorf("use state directory: %w", err)
	}
	return dir, file.Close()
}

// Down stops the kept sandbox and returns its teardown report, or ErrNotKept.
func Down(ctx context.Context, dir string) (*Report, error) {
	if _, err := os.Stat(dir); dir != "" && errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s does not exist", ErrNotKept, dir)
	}
	dir, err := stateHome(dir)
	if err != nil {
		return nil, err
	}
	dirLock, err := lock(dir)
	if err != nil {
		return nil, err
	}
	defer dirLock.Close()
	keeper, err := loadKeeper(dir)
	if err != nil {
		return nil, err
	}
	wasRunning, err := keeper.end(ctx)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(filepath.Join(dir, holderFile)); err != nil {
		return nil, fmt.Errorf("forget sandbox: %w", err)
	}
	if !wasRunning {
		return nil, fmt.Errorf("%w: its process %d has already exited, which removed its pods", ErrNotKept, keeper.PID)
	}
	return lastReport(filepath.Join(dir, logFile))
}

// end stops the keeper and waits for it. It returns false if the keeper had already exited. A pidfd
// ensures that a reused PID is never signalled.
func (k *Keeper) end(ctx context.Context) (bool, error) {
	fd, err := unix.PidfdOpen(k.PID, 0)
	if errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("open process %d: %w", k.PID, err)
	}
	defer unix.Close(fd)
	if !journal.Alive(k.process()) {
		return false, nil
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGTERM, nil, 0); err != nil {
		return false, fmt.Errorf("end process %d: %w", k.PID, err)
	}
	if ok, err := waitEnd(ctx, fd, stopTime); ok || err != nil {
		return ok, err
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil {
		return false, fmt.Errorf("kill process %d: %w", k.PID, err)
	}
	return waitEnd(ctx, fd, stopTime)
}

// waitEnd reports whether the process behind a pidfd exits within limit.
func waitEnd(ctx context.Context, fd int, limit time.Duration) (bool, error) {
	for until := time.Now().Add(limit); time.Now().Before(until) && ctx.Err() == nil; {
		poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		switch n, err := unix.Poll(poll, 100); {
		case err != nil && !errors.Is(err, unix.EINTR):
			return false, fmt.Errorf("wait for process: %w", err)
		case n > 0:
			return true, nil
		}
	}
	return false, ctx.Err()
}

// lastReport reads the teardown report from the keeper's log.
func lastReport(file string) (*Report, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("the sandbox has stopped, but its teardown report cannot be read: %w", err)
	}
	defer f.Close()
	var last *Report
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var a answer
		// Other lines are plugin output.
		if json.Unmarshal(lines.Bytes(), &a) == nil && a.Report != nil {
			last = a.Report
		}
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("the sandbox has stopped, but its teardown report cannot be read: %w", err)
	}
	if last == nil {
		return nil, fmt.Errorf("the sandbox exited without a teardown report; see %s", file)
	}
	return last, nil
}
