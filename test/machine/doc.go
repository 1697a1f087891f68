// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package machine holds the CNI tests that run in the lab VM (make vm-test). They run weft-cni and the
// reference plugins on link types that the host kernel may lack, on SR-IOV VFs, and across a reboot.
//
// The tests act as the container runtime and observe processes, files, links and packets. They
// reconfigure the VM's two NICs and never skip inside the VM. Only TestReboot uses the VM's disk.
package machine
