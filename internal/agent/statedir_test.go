// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestNodeReportNamesUnwritableStateDirectory(t *testing.T) {
	mount := func(t *testing.T, dir string, flags uintptr, options string) {
		t.Helper()
		if err := unix.Mount("state", dir, "tmpfs", flags, options); err != nil {
			t.Fatal(err)
		}
	}

	for name, tt := range map[string]struct {
		flags         uintptr
		options, want string
	}{
		"only the agent's mount is read-only": {flags: unix.MS_BIND | unix.MS_RDONLY},
		"read-only":                           {flags: unix.MS_RDONLY, want: "is on a read-only file system"},
		"full":                                {options: "size=64k", want: "is on a full file system"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			dir := filepath.Join(r.dir, "state")
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			mount(t, dir, 0, "size=16m,mode=700")
			t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })

			r.server.Apply(r.agentPod("kube-system", "agent", nil))
			r.startReady()
			r.stop() // a starting agent reports at once

			mount(t, dir, unix.MS_REMOUNT|tt.flags, tt.options)
			r.startReady("POD_NAMESPACE=kube-system", "POD_NAME=agent")
			r.await("a report with the problem "+tt.want, func() bool {
				report := r.lastReport("agent")
				if report == nil {
					return false
				}
				problems := strings.Join(report.Problems, "; ")
				return (problems == "") == (tt.want == "") && strings.Contains(problems, tt.want)
			})
		})
	}
}
