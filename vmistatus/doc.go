// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package vmistatus computes status.interfaces of a KubeVirt VirtualMachineInstance (VMI) from the
// libvirt domain, the pod interface cache, the guest agent, the pod's network-status annotation and
// the previous status.
//
// [Merge] is pure. It does not modify its input or share mutable memory with it, and the order of
// domain interfaces, guest records and previous entries does not affect the result. [NetStat] adds a
// cache of pod addresses, for use in virt-handler. [UpdateFromPod] does virt-controller's part.
//
// For any input, the primary network is at index 0 and ipAddress equals ipAddresses[0]. Addresses are
// canonical and unique, have no zone or prefix length, and are never loopback. An empty or all-zero
// MAC matches nothing. Merging a result again changes nothing. The result's size is bounded (see
// [MaxStatus]), and every value records the source and rule that produced it.
//
// Guest data is untrusted; see [Policy]. The package does no I/O and reads no clock: package podcache
// reads the files, and the caller decides when guest data is stale (see [AgentState]).
package vmistatus
