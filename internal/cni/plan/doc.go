// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package plan computes the attachments of a pod's sandbox: their order, interface names,
// configurations, arguments, devices and gateways.
//
// Make is a pure function. When it needs a NAD, a file or the pod's devices, it lists them in its
// Output, and the caller calls it again with a fuller Input. A Plan is fully validated before any
// plugin runs. The same rules apply to every attachment, including the primary network.
//
// docs/development/design.md describes the rules.
package plan
