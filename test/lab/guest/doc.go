// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package guest runs a libvirt VM with a real guest agent, in an environment laid out like a
// virt-launcher pod.
//
// The pod's root is a set of Debian packages unpacked, but not installed, in .cache/lab/libvirt. Its
// processes run in a box (see package box) and in a cgroup named as the kubelet would name it. libvirt
// runs as uid 107 in session mode, as in KubeVirt. All writes go to memory.
//
// The guest is emulated. It takes shell commands on its own serial port (see Guest.Do), so tests can
// stop the guest agent.
package guest
