// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package nodeconfig reconciles node configs from cluster configs and writes the cluster configs'
// status. Package assign picks each node's config and decides the write.
// deploy/operator/rbac.yaml lists the permissions.
//
// Only the leader writes, and only after all caches have synced. Updates and deletes are conditional
// on the resourceVersion. An object that is already correct costs no request, and a failing one is
// retried with backoff without delaying others. Selectors match CiliumNodes if any exist and core
// Nodes otherwise; this is rechecked periodically.
package nodeconfig
