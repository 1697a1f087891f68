// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package facts states once what Weft knows about other projects' objects: pods,
// NetworkAttachmentDefinitions and the CNI plugins that they name.
//
// It performs no I/O and imports no Kubernetes library, so that every binary can use it and all give
// the same answer.
package facts
