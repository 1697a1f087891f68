// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc

import (
	"math"

	"golang.org/x/sys/unix"
)

// closeInheritedOnExec keeps children from receiving descriptors that this process inherited.
// It has no effect before Linux 5.11.
func closeInheritedOnExec() { _ = unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) }

func waitNoReap(pid int) error {
	return unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
}
