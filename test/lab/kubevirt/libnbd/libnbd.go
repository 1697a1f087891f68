// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package libnbd replaces the bindings of a C library that virt-launcher needs only for backups.
//
// It declares the names that virt-launcher uses, so that it compiles without the library. Create always
// fails, so no method is ever called.
package libnbd

import "errors"

// Constants of the NBD protocol.
const (
	CONTEXT_BASE_ALLOCATION   = "base:allocation"
	CONTEXT_QEMU_DIRTY_BITMAP = "qemu:dirty-bitmap:"

	STATE_HOLE, STATE_ZERO, STATE_DIRTY = 1, 2, 1
)

// LibnbdExtent is a range of a disk.
type LibnbdExtent struct{ Length, Flags uint64 }

// Libnbd is a connection to an NBD server.
type Libnbd struct{ methods }

type methods interface {
	AddMetaContext(name string) error
	BlockStatus64(count, offset uint64, extent func(string, uint64, []LibnbdExtent, *int) int, options *struct{}) error
	CanMetaContext(name string) (bool, error)
	Close() error
	ConnectUnix(path string) error
	GetSize() (uint64, error)
	Pread(buffer []byte, offset uint64, options *struct{}) error
	SetExportName(name string) error
}

// Create fails.
func Create() (*Libnbd, error) { return nil, errors.ErrUnsupported }
