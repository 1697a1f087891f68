// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package source

import (
	"context"
	"errors"
	"net"
)

func (Launcher) dial(context.Context, int) (net.Conn, error) { return nil, errors.ErrUnsupported }
