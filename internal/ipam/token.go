// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipam

import "strings"

const bootSeparator = "@"

// TokenInBoot adds the node's boot ID to a random token. A lease thus shows in which boot its holder was made, also
// after the node has lost its records.
func TokenInBoot(token, boot string) string { return token + bootSeparator + boot }

// RebootBetween reports whether two tokens of one node are known to be from different boots.
func RebootBetween(a, b string) bool {
	_, bootA, _ := strings.Cut(a, bootSeparator)
	_, bootB, _ := strings.Cut(b, bootSeparator)
	return bootA != "" && bootB != "" && bootA != bootB
}
