// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weftnet/weft/build/licenses/collect"
)

// file is a regular file or, if link is set, a symlink.
type file struct {
	data       []byte
	executable bool
	link       string
}

// files is the contents of an archive, by path.
type files map[string]file

// archive packs one platform's binaries with the examples, manifests and licences.
func (r *release) archive(name, platform string) ([]byte, error) {
	binaries, all := files{}, files{"kubectl-weft": {link: "weft"}, "kubectl_complete-weft": {link: "weft"}}
	err := errors.Join(binaries.addDir("", filepath.Join(r.bin, strings.ReplaceAll(platform, "/", "-"))),
		all.addDir("examples", "examples"), all.addDir("deploy", "deploy"), all.addDir("docs", "docs"),
		all.add("README.md", "README.md"), all.add("CHANGELOG.md", "CHANGELOG.md"), all.addLicences(binaries))
	if err != nil {
		return nil, err
	}
	chart, err := r.chartFiles() // the source chart names an image that no node can pull
	if err != nil {
		return nil, err
	}
	for name, f := range chart {
		all[path.Join(chartDir, name)] = f
	}
	for name, f := range binaries {
		if !slices.Contains([]string{"weft", "weft-agent", "weft-operator"}, name) {
			name = "cni/" + name
		}
		all[name] = file{data: f.data, executable: true}
	}
	all["weft-cni"] = file{link: "cni/weft-cni"} // "weft-agent install" looks next to itself
	maps.DeleteFunc(all, func(_ string, f file) bool { return f.link != "" && all[f.link].data == nil })
	return all.tarGz(name)
}

func (f files) add(name, source string) error {
	data, err := os.ReadFile(source)
	f[name] = file{data: data}
	return err
}

// addDir adds the files under dir, except Go sources, below prefix.
func (f files) addDir(prefix, dir string) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || path.Ext(name) == ".go" {
			return err
		}
		return f.add(path.Join(prefix, name), filepath.Join(dir, name))
	})
}

// addLicences adds Weft's licence at the top, and those of Go and the linked modules below licenses/.
func (f files) addLicences(binaries files) error {
	contents := map[string][]byte{}
	for name, binary := range binaries {
		contents[name] = binary.data
	}

	texts, err := collect.Licences(".", contents)
	for _, text := range texts {
		name := text.Name
		if text.Module != "" {
			name = path.Join("licenses", text.Module, name)
		}
		f[name] = file{data: text.Data}
	}
	return err
}

// tarGz packs the files below the directory root, without times or owners.
func (f files) tarGz(root string) ([]byte, error) {
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	w := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		h := &tar.Header{Name: path.Join(root, name), Mode: 0o644, Size: int64(len(f[name].data)), Linkname: f[name].link}
		if h.Linkname != "" {
			h.Typeflag = tar.TypeSymlink
		}
		if f[name].executable {
			h.Mode = 0o755
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f[name].data); err != nil {
			return nil, err
		}
	}
	err := errors.Join(w.Close(), compressed.Close())
	return out.Bytes(), err
}
