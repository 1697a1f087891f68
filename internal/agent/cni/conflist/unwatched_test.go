// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist_test

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// ownUserNamespace is set in a test process whose limits of inotify affect no other process.
const ownUserNamespace = "WEFT_TEST_OWN_USER_NAMESPACE"

// rerunInUserNamespace runs the test again in a new user namespace, unless it is that run. It reports whether it did.
func rerunInUserNamespace(t *testing.T) bool {
	t.Helper()
	if os.Getenv(ownUserNamespace) != "" {
		return false
	}
	kerneltest.Need(t)

	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), ownUserNamespace+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Skipf("the kernel refuses a user namespace: %v", err)
	}
	require.NoError(t, err, "%s", out)
	return true
}

func TestRunPollsWithoutInotify(t *testing.T) {
	for _, sysctl := range []string{"watches", "instances"} {
		t.Run(sysctl, func(t *testing.T) {
			if rerunInUserNamespace(t) {
				return
			}
			require.NoError(t, os.WriteFile("/proc/sys/user/max_inotify_"+sysctl, []byte("0"), 0o644))
			n := newNode(t)
			n.write("10-a.conflist", confA)
			n.pub.Quick(time.Hour)
			stop := run(t, n.pub)
			n.pub.Allow()
			eventually.True(t, "published", n.holds(confA))

			for range 2 {
				n.must(os.Remove(n.at("00-weft.conflist")))
				eventually.True(t, "restored before the next rescan", n.holds(confA))
			}

			stop()
			assert.Equal(t, 1, strings.Count(n.log.String(), "fs.inotify.max_user_"+sysctl), "warnings in %s", &n.log)
		})
	}
}
