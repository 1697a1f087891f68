// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package proc

import (
	"errors"
	"os/exec"
)

// The CLI links this package on other systems, but starts no children with it.

func closeInheritedOnExec() {}

func waitNoReap(int) error { return errors.ErrUnsupported }

// DieWithParent does nothing.
func DieWithParent(*exec.Cmd) {}
