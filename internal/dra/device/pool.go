// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import "strings"

// SlicePool returns a pool's name in ResourceSlices. It includes the node because the scheduler
// identifies devices by driver, pool and name only, and nodes often have identical pools and PCI
// addresses.
func SlicePool(node, pool string) string { return node + "/" + pool }

// UserPool is the inverse of SlicePool. It returns false for a pool of another node.
func UserPool(node, slicePool string) (string, bool) {
	pool, ok := strings.CutPrefix(slicePool, node+"/")
	return pool, ok && node != "" && pool != ""
}
