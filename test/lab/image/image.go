// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package image describes the lab's container images.
//
// It adds the directories that runtimes expect, and writes the images with package oci.
package image

import (
	"bytes"
	"debug/elf"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weftnet/weft/build/image/oci"
)

// Image is one image of an archive.
type Image struct {
	Name       string            // with its tag: "localhost/lab/busybox:1"
	Files      map[string]string // path in the image to path on the host
	Links      map[string]string // path in the image to symlink target
	Entrypoint []string
}

// BusyboxName is the image that test pods run.
const BusyboxName = "localhost/lab/busybox:1"

// Busybox returns an image of the host's static busybox (Debian package busybox-static).
func Busybox() (Image, error) {
	const program = "/bin/busybox"
	f, err := elf.Open(program)
	if err != nil {
		return Image{}, fmt.Errorf("find a static busybox (package busybox-static): %w", err)
	}
	defer f.Close()
	if slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return Image{}, fmt.Errorf("%s is not static: install busybox-static", program)
	}
	links := map[string]string{}
	for name := range strings.FieldsSeq("sh sleep ip ping ping6 cat ls echo nc env arping grep sed awk head tail wc true " +
		"false test kill ps id hostname date mkdir rm touch nslookup wget httpd timeout seq ifconfig route netstat tr sort") {
		links["bin/"+name] = "busybox"
	}
	return Image{
		Name:       BusyboxName,
		Files:      map[string]string{"bin/busybox": program},
		Links:      links,
		Entrypoint: []string{"/bin/sleep", "1000000"},
	}, nil
}

// Write writes an archive of images.
func Write(file string, images ...Image) error {
	var all []oci.Image
	for _, i := range images {
		// The variable gives images with identical content different IDs.
		all = append(all, oci.Image{Name: i.Name, Arch: "amd64", Entrypoint: i.Entrypoint, Env: []string{"PATH=/bin", "LAB_IMAGE=" + i.Name}, Files: i.files()})
	}
	archive, err := oci.New(all...)
	if err != nil {
		return err
	}
	var content bytes.Buffer
	if err := archive.Write(&content); err != nil {
		return err
	}
	return os.WriteFile(file, content.Bytes(), 0o644)
}

// files returns the standard mount points, and the files and symlinks with their directories.
func (i Image) files() []oci.File {
	files := map[string]oci.File{}
	for _, name := range []string{"dev", "etc", "proc", "sys", "tmp"} {
		files[name] = oci.File{Name: name}
	}
	for name, source := range i.Files {
		files[name] = oci.File{Name: name, Source: source}
		for d := path.Dir(name); d != "."; d = path.Dir(d) {
			files[d] = oci.File{Name: d}
		}
	}
	for name, target := range i.Links {
		files[name] = oci.File{Name: name, Link: target}
	}
	return slices.SortedFunc(maps.Values(files), func(a, b oci.File) int { return strings.Compare(a.Name, b.Name) })
}
