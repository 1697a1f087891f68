// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package vm runs commands in a QEMU VM with emulated igb NICs, whose SR-IOV virtual functions work
// with Debian's stock kernel and drivers. It does not need KVM.
//
// The root file system is an initramfs with busybox, the requested modules and the caller's files. Its
// init (see ./guest) loads the modules, creates VFs, runs the commands and reports their status
// through QEMU's debug exit port. The VM stops when the commands finish, the timeout expires or the
// calling process exits. Only Options.Disk and Options.Share persist.
//
// Unpacked kernel packages and base images are cached in <repository>/.cache/lab/vm.
package vm
