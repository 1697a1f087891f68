// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import "os"

// writeFile writes a file that only the current user can read.
func writeFile(path string, content []byte) error { return os.WriteFile(path, content, 0o600) }
