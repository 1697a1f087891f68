// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package probe

import (
	"errors"
)

func configure(int, string, bool) error { return errors.ErrUnsupported }
