// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist

import "path/filepath"

// ByAgent reports whether an agent published p in the given file. A hand-written conflist has no primaryConf.
func (p Published) ByAgent(path string) bool { return p.PrimaryConf != "" && !p.IsCopy(path) }

// Leftover returns the name of the first conflist that an agent has published in confDir, or "". It ignores
// FormerFile, which sorts after the primary network's file.
func Leftover(confDir string) string {
	for _, f := range (Options{ConfDir: confDir}).scan().others {
		if p, err := Read(f.Data); err == nil && p.ByAgent(f.Path) {
			return filepath.Base(f.Path)
		}
	}
	return ""
}
