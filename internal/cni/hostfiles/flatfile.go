// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package hostfiles

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weftnet/weft/internal/host/regular"
	"github.com/weftnet/weft/internal/ipam"
)

// maxFlatFile limits a file of IPAM defaults.
const maxFlatFile = 64 << 10

// flatFile reads the IPAM defaults from the first of paths that exists.
func (r *reader) flatFile(paths ...string) {
	for _, path := range paths {
		data, err := readFlatFile(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			r.warn("file "+path, "", "%v", regular.Cause(err))
		default:
			r.file.Found = true
			r.file.Path = path
			r.file.Data = data
		}
		return
	}
}

// readFlatFile returns only IPAM keys, because a NAD can name any path.
func readFlatFile(path string) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case err != nil:
		return nil, err
	case !filepath.IsAbs(path):
		return nil, errors.New("is not an absolute path")
	case info.Size() == 0: // also the files in /proc, where a read can block
		return nil, errors.New("is empty")
	}
	data, err := regular.Read(path, maxFlatFile)
	if err != nil {
		return nil, err
	}
	return ipam.TrimFlatFile(data)
}
