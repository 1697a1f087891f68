// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package vmi tests VM reporting against a real libvirt, guest and API server.
//
// KubeVirt itself does not run. The package provides its annotation generator and a webhook with its
// update rules.
package vmi
