// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"syscall"
)

// checkDescriptors returns an error unless three file descriptors are free. Opening the first
// file also starts the Go runtime's poller, which needs two more. The runtime crashes if it
// cannot get them, and the container runtime would see no CNI error.
func checkDescriptors() error {
	for range 3 {
		fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
		if err != nil {
			return fmt.Errorf("allocate file descriptors: %w", err)
		}
		defer syscall.Close(fd)
	}
	return nil
}
