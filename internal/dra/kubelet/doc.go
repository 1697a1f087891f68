// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package kubelet keeps a driver registered with the kubelet and publishes its ResourceSlices while it
// is.
//
// It owns <kubeletDir>/plugins_registry/<driver>_*.sock and <kubeletDir>/plugins/<driver>, and
// recreates stale or deleted sockets. After the configured attempts, registration continues slowly and
// indefinitely. Nothing is published before registration, because those devices could not be prepared.
// Slices are republished after each registration, because a starting kubelet deletes them.
package kubelet
