// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package version reports which version and commit of Weft a binary was built from.
//
// The Makefile sets both with the linker's -X flag.
package version

import (
	"cmp"
	"runtime/debug"
	"strings"
)

// The Makefile sets these with -ldflags=-X.
var release, commit string

// String returns the version as one word, such as v1.2.3+0123456789ab. Without values from
// the Makefile it uses those that the go command recorded.
func String() string {
	version, revision := release, commit
	if info, ok := debug.ReadBuildInfo(); ok {
		version = cmp.Or(version, info.Main.Version)
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				revision = cmp.Or(revision, s.Value[:min(len(s.Value), 12)])
			}
		}
	}
	version = cmp.Or(version, "(devel)")
	if strings.Contains(version, revision) { // a pseudo-version already names the commit
		return version
	}
	return strings.Trim(version, "()") + "+" + revision
}
