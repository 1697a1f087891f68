// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package size runs the operator and the commands against a simulated API server with a large cluster.
package size
