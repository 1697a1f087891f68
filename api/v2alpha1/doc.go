// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package v2alpha1 defines the network driver's API in cilium.io/v2alpha1: node and cluster
// configurations, and the parameters of a claim (DeviceConfig). It is compatible with the Cilium
// Network Driver; see docs/reference/dra.md.
//
// SetDefaults is idempotent. Validate reports all errors at once, with field paths, and accepts
// nothing that would later exceed a Kubernetes API limit.
//
// +groupName=cilium.io
// +kubebuilder:object:generate=true
package v2alpha1
