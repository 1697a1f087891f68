// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package podcache reads KubeVirt's pod interface cache, which has one JSON file per network at
// <root>/<VMI UID>/<network>.
//
// A read never leaves the root, whatever symbolic links or names it meets. It accepts only regular
// files of at most 256 KiB and never blocks on a writer. Nothing is kept in memory; vmistatus.NetStat
// does that.
package podcache

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/vmistatus"
)

// DefaultRoot is where KubeVirt keeps the files on a node.
const DefaultRoot = "/var/run/kubevirt-private/network-info-cache"

const maxFile = 256 << 10

// Dir reads and writes the files below a root.
type Dir struct{ root string }

// New returns the cache under root, which defaults to DefaultRoot and need not exist yet.
func New(root string) Dir {
	if root == "" {
		root = DefaultRoot
	}
	return Dir{root}
}

// file is KubeVirt's on-disk format.
type file struct {
	Iface        json.RawMessage `json:"iface,omitempty"`
	PodIP        string          `json:"podIP,omitempty"`
	PodIPs       []string        `json:"podIPs,omitempty"`
	NetworkState int             `json:"networkState,omitempty"`
}

// Read returns the stored addresses of a network, which may be none. If there is no file, the error
// matches fs.ErrNotExist.
func (d Dir) Read(vmi types.UID, network string) (vmistatus.PodRead, error) {
	b, err := d.read(string(vmi), network)
	if err != nil {
		return vmistatus.PodRead{}, fmt.Errorf("read cache file: %w", err)
	}
	r, err := Parse(b)
	if err != nil {
		return r, fmt.Errorf("read cache file %s/%s: %w", vmi, network, err)
	}
	return r, nil
}

// Parse reads the text of one file.
func Parse(text []byte) (vmistatus.PodRead, error) {
	if len(text) > maxFile {
		return vmistatus.PodRead{}, fmt.Errorf("the file has more than %d bytes", maxFile)
	}
	var f *file
	if err := json.Unmarshal(text, &f); err != nil {
		return vmistatus.PodRead{}, err
	}
	if f == nil {
		return vmistatus.PodRead{}, errors.New("expected a JSON object, got null")
	}
	return vmistatus.PodRead{PodIP: f.PodIP, PodIPs: f.PodIPs}, nil
}

func (d Dir) read(vmi, network string) ([]byte, error) {
	root, err := os.OpenRoot(d.root)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	path, err := relativePath(vmi, network)
	if err != nil {
		return nil, err
	}
	// O_NONBLOCK keeps a FIFO from blocking the open.
	f, err := root.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "read", Path: path, Err: errors.New("not a regular file")}
	}
	return io.ReadAll(io.LimitReader(f, maxFile+1))
}

// Write replaces a network's file. KubeVirt's other fields in it are lost.
func (d Dir) Write(vmi types.UID, network string, r vmistatus.PodRead) error {
	path, err := relativePath(string(vmi), network)
	if err != nil {
		return err
	}
	b, err := json.MarshalIndent(file{PodIP: r.PodIP, PodIPs: r.PodIPs}, "", "  ")
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(d.root)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	temp := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".new")
	if err := root.WriteFile(temp, b, 0o604); err != nil {
		return err
	}
	return root.Rename(temp, path)
}

// Remove deletes a network's file. A missing file is not an error.
func (d Dir) Remove(vmi types.UID, network string) error {
	path, err := relativePath(string(vmi), network)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(d.root)
	if err != nil {
		return ignoreNotExist(err)
	}
	defer root.Close()
	return ignoreNotExist(root.Remove(path))
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// relativePath returns a file's path under the root.
func relativePath(vmi, network string) (string, error) {
	for _, name := range []string{vmi, network} {
		if name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00") {
			return "", fmt.Errorf("%q is not a valid file name", name)
		}
	}
	return filepath.Join(vmi, network), nil
}
