// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package source reads a VM's domain and guest interfaces from libvirt and keeps them current. It
// connects to the libvirt inside a virt-launcher pod, or to one on the local host.
//
// The peer is untrusted. A pod's socket path is resolved inside the pod's root, and the listener must
// belong to that pod. Each packet is size-limited and validated before it is decoded. Every call has a
// deadline, and each VM has its own connection, so a hung VM delays no other.
//
// libvirt events only trigger a poll; their contents are ignored. After a failure the last good data
// is kept and marked stale. Guest data survives a pause of any length, but is dropped once the guest
// agent or libvirt has been unavailable for the grace period.
package source
