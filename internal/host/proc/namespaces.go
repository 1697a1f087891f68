// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package proc

import (
	"fmt"
	"os"
	"strings"
)

// Namespaces identifies the network and mount namespaces of /proc/<process>. Within one boot,
// processes with equal values see the same links and mounts.
func Namespaces(process string) (string, error) {
	net, err := os.Readlink("/proc/" + process + "/ns/net")
	if err != nil {
		return "", fmt.Errorf("namespaces of process %s: %w", process, err)
	}
	mnt, err := os.Readlink("/proc/" + process + "/ns/mnt")
	if err != nil {
		return "", fmt.Errorf("namespaces of process %s: %w", process, err)
	}
	return net + " " + mnt, nil
}

// OwnNetworkPrefix returns how a result of Namespaces starts for a process in the caller's network
// namespace. If that namespace is unknown, no result starts this way.
func OwnNetworkPrefix() string {
	own, _ := Namespaces("thread-self")
	network, _, _ := strings.Cut(own, " ")
	return network + " "
}
