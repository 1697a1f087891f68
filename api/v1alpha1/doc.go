// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package v1alpha1 defines the weftnet.github.io/v1alpha1 API.
//
// Its only kind is VMINetworkReport, which weft-agent writes when vmi.mode is report.
// docs/reference/vmi.md describes the object.
//
// +groupName=weftnet.github.io
// +kubebuilder:object:generate=true
package v1alpha1
