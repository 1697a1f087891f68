// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package sandbox runs the pods of Kubernetes manifests as local network namespaces. It calls the real
// weft-cni through libcni, as a container runtime does.
//
// All work happens in a child process with its own network, mount and PID namespaces, and a user
// namespace if needed. There the host's files are read-only, and /run, /var/lib, /var/log and /tmp are
// empty tmpfs mounts. However the child exits, the kernel removes everything.
//
// The report is measured: interfaces come from netlink, networks and timings from Weft's records, and
// reachability from real packets. A failing pod does not stop the others. After teardown the sandbox
// checks for leaks.
package sandbox
