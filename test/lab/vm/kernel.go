// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"bytes"
	"debug/elf"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// extractELF returns the ELF kernel inside a zstd-compressed bzImage, or nil. QEMU boots it through
// its PVH entry point, skipping firmware and decompression. xz kernels are not supported, because the
// xz library lacks their BCJ filter.
func extractELF(bzImage []byte) []byte {
	magic := []byte{0x28, 0xb5, 0x2f, 0xfd}
	for at := 0; ; at++ {
		next := bytes.Index(bzImage[at:], magic)
		if next < 0 {
			return nil
		}
		at += next
		out := unpack(bzImage[at:], func(r io.Reader) (io.Reader, error) { return zstd.NewReader(r) })
		if bytes.HasPrefix(out, []byte(elf.ELFMAG)) {
			return out
		}
	}
}

// unpack decompresses data up to the first error, since unrelated bytes follow the stream.
func unpack(data []byte, open func(io.Reader) (io.Reader, error)) []byte {
	r, err := open(bytes.NewReader(data))
	if err != nil {
		return nil
	}
	var out bytes.Buffer
	_, _ = io.Copy(&out, r)
	return out.Bytes()
}

// module is a kernel module, decompressed.
type module struct {
	name string
	data []byte
}

// modules returns the named modules and their dependencies in load order, skipping built-in ones.
func modules(dir string, names []string) ([]module, error) {
	files, builtin, err := index(dir)
	if err != nil {
		return nil, err
	}

	var all []module
	done := map[string]bool{}
	var add func(name string) error
	add = func(name string) error {
		name = strings.ReplaceAll(name, "-", "_")
		if done[name] || builtin[name] {
			return nil
		}
		done[name] = true

		path, ok := files[name]
		if !ok {
			return fmt.Errorf("this kernel has no module %s", name)
		}
		m, depends, err := readModule(name, path)
		if err != nil {
			return err
		}
		for _, d := range depends {
			if err := add(d); err != nil {
				return err
			}
		}
		all = append(all, m)
		return nil
	}

	if files["nft_objref"] != "" && slices.Contains(names, "nf_tables") { // newer kernels have it in nf_tables
		names = append(slices.Clip(names), "nft_objref")
	}
	for _, name := range names {
		if err := add(name); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func stem(path string) string {
	name, _, _ := strings.Cut(filepath.Base(path), ".ko")
	return strings.ReplaceAll(name, "-", "_")
}

// index returns the module files by name, and the set of built-in modules.
func index(dir string) (files map[string]string, builtin map[string]bool, err error) {
	files = map[string]string{}
	builtin = map[string]bool{}
	err = filepath.WalkDir(filepath.Join(dir, "lib/modules"), func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case strings.Contains(e.Name(), ".ko"):
			files[stem(path)] = path
		case e.Name() == "modules.builtin":
			text, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			for line := range strings.Lines(string(text)) {
				builtin[stem(strings.TrimSpace(line))] = true
			}
		}
		return nil
	})
	return files, builtin, err
}

func readModule(name, path string) (m module, depends []string, err error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return module{}, nil, err
	}
	if strings.HasSuffix(path, ".xz") {
		data = unpack(data, func(r io.Reader) (io.Reader, error) { return xz.NewReader(r) })
	}
	file, err := elf.NewFile(bytes.NewReader(data))
	if err != nil {
		return module{}, nil, fmt.Errorf("read module %s: %w", path, err)
	}
	info := file.Section(".modinfo")
	if info == nil {
		return module{}, nil, fmt.Errorf("read module %s: no .modinfo section", path)
	}
	text, err := info.Data()
	if err != nil {
		return module{}, nil, fmt.Errorf("read module %s: %w", path, err)
	}
	for entry := range strings.SplitSeq(string(text), "\x00") {
		if list, ok := strings.CutPrefix(entry, "depends="); ok && list != "" {
			depends = strings.Split(list, ",")
		}
	}
	return module{name: name, data: data}, slices.DeleteFunc(depends, func(s string) bool { return s == "" }), nil
}
