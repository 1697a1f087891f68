// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package lab runs real Kubernetes clusters for tests on a single host.
//
// A control plane alone (etcd and kube-apiserver) needs no privileges. Nodes run kubelet, containerd
// and runc, and need root. The control plane and each node run in their own namespaces (see package
// box), which disappear when the process that created them exits.
//
// A lab uses one loopback port of the host's network. Apart from its nodes' cgroups, it writes only to
// tmpfs and <repository>/.cache/lab. Starting a lab removes the leftovers of killed ones.
package lab
