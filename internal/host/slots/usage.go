// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package slots

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/host/statedir"
)

// Usage is a snapshot of a pool.
type Usage struct {
	Limit int
	Kept  int // slots reserved for urgent calls
	InUse int
	// Waiting and WaitingUrgent count queued calls. Each is at most 1 on file systems for which
	// /proc/locks and stat report different devices.
	Waiting, WaitingUrgent int
}

// ReadUsage returns the current usage without creating files. It briefly takes shared locks, which can
// delay a call by one polling interval.
func ReadUsage(stateDir string, limit int) (Usage, error) {
	p := newPool(filepath.Join(stateDir, statedir.Slots), limit)
	u := Usage{Limit: p.limit, Kept: p.kept}
	entries, err := os.ReadDir(p.dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return u, nil
	case err != nil:
		return u, fmt.Errorf("read slot usage: %w", err)
	}

	var errs []error
	for _, e := range entries {
		taken, err := p.taken(e.Name())
		if err != nil {
			errs = append(errs, fmt.Errorf("read slot usage: %w", err))
		}
		if _, err := strconv.Atoi(e.Name()); err == nil && taken { // includes slots above a lowered limit
			u.InUse++
		}
		if !taken {
			continue
		}
		switch e.Name() {
		case "gate":
			u.Waiting = 1 + p.waiters(e.Name())
		case "gate-urgent":
			u.WaitingUrgent = 1 + p.waiters(e.Name())
		}
	}
	return u, errors.Join(errs...)
}

// taken reports whether a file is locked.
func (p *Pool) taken(name string) (bool, error) {
	f, err := os.OpenFile(filepath.Join(p.dir, name), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) // released by Close
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return true, nil
	}
	return false, err
}

// waiters counts the calls blocked on a file's lock.
func (p *Pool) waiters(name string) (n int) {
	info, err := os.Stat(filepath.Join(p.dir, name))
	if err != nil {
		return 0
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0
	}
	locks, err := os.Open("/proc/locks")
	if err != nil {
		return 0
	}
	defer locks.Close()
	file := fmt.Sprintf("%02x:%02x:%d", unix.Major(st.Dev), unix.Minor(st.Dev), st.Ino)
	for lines := bufio.NewScanner(locks); lines.Scan(); {
		fields := strings.Fields(lines.Text()) // 1: -> FLOCK ADVISORY WRITE pid device:inode 0 EOF
		if len(fields) > 6 && fields[1] == "->" && fields[2] == "FLOCK" && fields[6] == file {
			n++
		}
	}
	return n
}
