// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package ipam parses IP address ranges and defines the requests and results that plans, records and
// the planner protocol carry.
//
// It does no I/O and imports nothing from Kubernetes, so weft-cni can link it. Package lease allocates
// the addresses. docs/development/design.md describes the design.
package ipam
