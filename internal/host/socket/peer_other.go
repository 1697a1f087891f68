// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package socket

import (
	"errors"
	"net"
)

// Credentials mirrors Linux's unix.Ucred.
type Credentials struct {
	Pid      int32
	Uid, Gid uint32
}

// Peer always fails. It lets the CLI, which serves no socket, build on other systems.
func Peer(*net.UnixConn) (*Credentials, error) { return nil, errors.ErrUnsupported }
