// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package install tests the Helm chart against the kustomizations in deploy/, and the alerts and
// dashboard against the documented metrics.
//
// It is a separate module to keep Helm and Prometheus out of Weft's dependencies.
package install
