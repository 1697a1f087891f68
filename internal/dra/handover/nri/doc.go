// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package nri connects package handover to the container runtime through the Node Resource Interface.
//
// A hook always answers within the runtime's timeout, even if the kernel hangs, because the runtime
// drops a late plugin and starts the pod without its devices. Hooks make no API requests.
//
// The plugin reconnects indefinitely. After connecting it gives running sandboxes their missing
// devices and reports those it cannot fix, unless they have ended meanwhile. A sandbox never loses
// devices merely because the runtime did not list it.
package nri
