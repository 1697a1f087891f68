// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nsexec

// FindAt is Find with another PID instead of 1.
func FindAt(namespaces string, pid int) (Place, error) { return find(namespaces, pid) }
