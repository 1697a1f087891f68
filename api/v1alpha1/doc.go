// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package v1alpha1 defines the weftnet.github.io/v1alpha1 API.
//
// weft-agent writes a VMINetworkReport per VM when vmi.mode is report (docs/reference/vmi.md), and an
// AddressLease per IP address when IPAM is enabled (docs/development/design.md).
//
// +groupName=weftnet.github.io
// +kubebuilder:object:generate=true
package v1alpha1
