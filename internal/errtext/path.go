// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package errtext

import "strings"

// Path joins the dotted paths that encoding/json reports, and writes indexes as Weft's messages do:
// "ipam" and "routes.0.dst" give "ipam.routes[0].dst". Any of the paths may be empty.
func Path(paths ...string) string {
	var path strings.Builder
	for step := range strings.SplitSeq(strings.Join(paths, "."), ".") {
		switch onlyDigits := strings.Trim(step, "0123456789") == ""; {
		case step == "":
		case onlyDigits:
			path.WriteString("[" + step + "]")
		default:
			path.WriteString("." + step)
		}
	}
	return strings.TrimPrefix(path.String(), ".")
}
