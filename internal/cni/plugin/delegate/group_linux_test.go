// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/binaries"
)

// endMainThreadEnv makes the test binary end its main thread. The other threads of Go's runtime keep running.
const endMainThreadEnv = "WEFT_TEST_END_MAIN_THREAD"

func init() { //nolint:gochecknoinits // TestMain may run on another thread
	if os.Getenv(endMainThreadEnv) != "" {
		_, _, _ = syscall.RawSyscall(syscall.SYS_EXIT, 0, 0, 0)
	}
}

func startInOwnGroup(t *testing.T, cmd *exec.Cmd) Group {
	t.Helper()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return groupOf(cmd.Process.Pid)
}

// The kernel shows a process as a zombie as soon as its main thread has ended.
func TestKillGroupsEndsEveryThread(t *testing.T) {
	cmd := exec.Command(os.Args[0])
	cmd.Env = []string{endMainThreadEnv + "=1"}
	group := startInOwnGroup(t, cmd)
	dir := filepath.Join("/proc", strconv.Itoa(group.ID))
	threads := func() int {
		all, err := os.ReadDir(filepath.Join(dir, "task"))
		require.NoError(t, err)
		return len(all)
	}
	eventually.True(t, "the main thread has ended", func() bool {
		stat, _ := os.ReadFile(filepath.Join(dir, "stat"))
		return strings.Contains(string(stat), ") Z ")
	})
	require.Greater(t, threads(), 1, "threads before the kill")

	require.NoError(t, KillGroups(t.Context(), nil, group))

	require.Equal(t, 1, threads(), "threads after the kill")
}

// A process that is exiting closes its descriptors before it ends, so the lock no longer leads to it.
func TestKillerWaitsForAHolderThatClosedTheLock(t *testing.T) {
	lock, err := os.Create(filepath.Join(t.TempDir(), "lock"))
	require.NoError(t, err)
	defer lock.Close()
	require.NoError(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	sleeper := func(files ...*os.File) Group {
		cmd := exec.Command(filepath.Join(binaries.Delegate(t, "pa"), "pa"))
		cmd.Env = []string{"DELEGATE_CHILD=1m"}
		cmd.ExtraFiles = files
		return startInOwnGroup(t, cmd)
	}
	holder := sleeper(lock)
	formerHolder := sleeper()
	killer := groupKiller{lock: lock, known: map[int]uint64{formerHolder.ID: formerHolder.Start}}

	left, err := killer.pass()

	require.NoError(t, err)
	require.Equal(t, 2, left, "processes that are still running")
	require.Contains(t, killer.known, holder.ID, "processes that the next pass checks")
}
