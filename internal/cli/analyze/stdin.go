// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package analyze

import (
	"fmt"
	"io"
	"io/fs"

	"github.com/weftnet/weft/internal/cni/hostfiles"
)

// stdinName is what the file that is named "-" is called in findings.
const stdinName = "standard input"

func (w *World) readStdin(in io.Reader) error {
	if _, twice := w.text[stdinName]; twice {
		return nil
	}
	data, err := io.ReadAll(io.LimitReader(in, maxFileBytes+1))
	if err == nil && len(data) > maxFileBytes {
		err = fmt.Errorf("%w (more than %d bytes)", hostfiles.ErrTooLarge, maxFileBytes)
	}
	if err != nil {
		return &fs.PathError{Op: "read", Path: stdinName, Err: hostfiles.Cause(err)}
	}
	w.add(stdinName, data, false)
	return nil
}

// notPiped refuses what a shell makes of <(COMMAND): nobody may ever write to a named pipe, and the two
// cannot be told apart.
func notPiped(path string, info fs.FileInfo) error {
	if info.Mode().IsRegular() {
		return nil
	}
	return fmt.Errorf("read manifests: %w; what comes through a pipe is read with -f -", &fs.PathError{Op: "open", Path: path, Err: hostfiles.ErrNotRegular})
}
