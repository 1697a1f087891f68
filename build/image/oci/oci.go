// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package oci writes container images to an archive that containerd, Podman and Docker can load.
//
// Each image has one layer. The output is reproducible, and no registry or container tool is involved.
package oci

import (
	"archive/tar"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
)

// Image is a Linux image. Images with the same name form a multi-platform index.
type Image struct {
	Name            string // with registry and tag
	Arch            string
	Entrypoint, Env []string
	Files           []File
}

// File is an entry of an image's file system, owned by root. It is a directory if it has neither Source
// nor Link.
type File struct {
	Name   string // relative to the root
	Source string // path of the content on the host; the file is executable
	Link   string // target of a symlink
}

// Archive is an OCI layout.
type Archive struct {
	// Heads has one entry for each image name.
	Heads []Descriptor

	blobs  map[string]blob // by path
	docker []dockerManifest
}

// dockerManifest is an entry of Docker's manifest.json, which cannot describe several architectures.
type dockerManifest struct {
	Config           string
	Layers, RepoTags []string
}

// New reads the images' files and computes the digests.
func New(images ...Image) (*Archive, error) {
	a := &Archive{blobs: map[string]blob{}}
	byName := map[string][]Image{}
	for _, image := range images {
		byName[image.Name] = append(byName[image.Name], image)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		var manifests []Descriptor
		for _, image := range byName[name] {
			manifest, err := a.addImage(image, len(byName[name]) == 1)
			if err != nil {
				return nil, fmt.Errorf("image %s: %w", name, err)
			}
			manifests = append(manifests, manifest)
		}
		head := manifests[0]
		if len(manifests) > 1 {
			index, err := jsonBlob(indexOf(manifests))
			if err != nil {
				return nil, err
			}
			head = a.add(index, TypeIndex)
		}
		head.Annotations = map[string]string{AnnotationName: name, AnnotationTag: name[strings.LastIndex(name, ":")+1:]}
		a.Heads = append(a.Heads, head)
	}
	return a, nil
}

func (a *Archive) add(b blob, mediaType string) Descriptor {
	a.blobs[b.path()] = b
	return b.descriptor(mediaType)
}

// addImage adds an image's blobs and returns the descriptor of its manifest.
func (a *Archive) addImage(image Image, forDocker bool) (Descriptor, error) {
	layer, err := newBlob(image.writeLayer)
	if err != nil {
		return Descriptor{}, err
	}
	config, err := jsonBlob(map[string]any{
		"created":      epoch(),
		"architecture": image.Arch,
		"os":           "linux",
		"config":       map[string]any{"Entrypoint": image.Entrypoint, "WorkingDir": "/", "Env": image.Env},
		"rootfs":       map[string]any{"type": "layers", "diff_ids": []string{layer.digest}},
	})
	if err != nil {
		return Descriptor{}, err
	}

	manifest, err := jsonBlob(map[string]any{
		"schemaVersion": 2,
		"mediaType":     typeManifest,
		"config":        a.add(config, typeConfig),
		"layers":        []Descriptor{a.add(layer, typeLayer)},
	})
	if err != nil {
		return Descriptor{}, err
	}

	if forDocker {
		a.docker = append(a.docker, dockerManifest{config.path(), []string{layer.path()}, []string{image.Name}})
	}
	d := a.add(manifest, typeManifest)
	d.Platform = &Platform{Architecture: image.Arch, OS: "linux"}
	return d, nil
}

func indexOf(manifests []Descriptor) map[string]any {
	return map[string]any{"schemaVersion": 2, "mediaType": TypeIndex, "manifests": manifests}
}

// Write writes the archive. It fails if a file has changed since New.
func (a *Archive) Write(w io.Writer) error {
	texts := map[string]any{"oci-layout": map[string]string{"imageLayoutVersion": "1.0.0"}, "index.json": indexOf(a.Heads)}
	if a.docker != nil {
		texts["manifest.json"] = a.docker
	}
	files := maps.Clone(a.blobs)
	for name, v := range texts {
		b, err := jsonBlob(v)
		if err != nil {
			return err
		}
		files[name] = b
	}
	out := tar.NewWriter(w)
	// skopeo gives a directory that is not listed to root, which fails for any other user.
	for _, dir := range []File{{Name: "blobs"}, {Name: "blobs/sha256"}} {
		if err := dir.writeTo(out); err != nil {
			return fmt.Errorf("write %s: %w", dir.Name, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := writeBlob(out, name, files[name]); err != nil {
			return err
		}
	}
	return out.Close()
}

func (i Image) writeLayer(w io.Writer) error {
	layer := tar.NewWriter(w)
	for _, f := range i.Files {
		if err := f.writeTo(layer); err != nil {
			return fmt.Errorf("pack /%s: %w", f.Name, err)
		}
	}
	return layer.Close()
}

func (f File) writeTo(layer *tar.Writer) error {
	h := header(f.Name, 0, 0o755)
	switch {
	case f.Link != "":
		h.Typeflag = tar.TypeSymlink
		h.Linkname = f.Link
		h.Mode = 0o777
		return layer.WriteHeader(h)
	case f.Source == "":
		h.Typeflag = tar.TypeDir
		h.Name = f.Name + "/"
		return layer.WriteHeader(h)
	}
	source, err := os.Open(f.Source)
	if err != nil {
		return err
	}
	defer source.Close()
	info, err := source.Stat()
	if err != nil {
		return err
	}
	h.Size = info.Size()
	if err := layer.WriteHeader(h); err != nil {
		return err
	}
	_, err = io.Copy(layer, source)
	return err
}
