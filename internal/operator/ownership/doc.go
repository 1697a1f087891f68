// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package ownership decides whether to apply, restore, delete or keep a node config. It does no I/O.
//
// A node config without the Cluster annotation belongs to a user and is never deleted. When a cluster
// config adopts it, its spec is saved in an annotation and restored later. Fields from newer API
// versions are preserved. Frozen and up-to-date objects are not written.
package ownership
