// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package vmi tests VM reporting against a real libvirt, guest and API server, and VM networking against
// KubeVirt's control plane and network setup.
//
// The package itself provides KubeVirt's annotation generator, for tests that run no virt-controller.
package vmi
