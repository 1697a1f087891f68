// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package claims reads ResourceClaims and writes their status for the network driver.
//
// RBAC: get and list on resourceclaims, update on resourceclaims/status, list on pods, and since
// Kubernetes 1.36 associated-node:update on resourceclaims/driver.
//
// Nothing is cached. Status updates are conditional on the resourceVersion, so another writer's change
// is never lost. Errors name the request and the claim, and wrap the server's response.
package claims
