// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package journal

import (
	"io/fs"
	"time"
)

// accessTime exists so that the CLI, which never sweeps, builds on other systems.
func accessTime(info fs.FileInfo) time.Time { return info.ModTime() }
