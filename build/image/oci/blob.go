// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package oci

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Media types and annotations from the OCI image specification. containerd reads the image's full name
// from AnnotationName.
const (
	TypeIndex    = "application/vnd.oci.image.index.v1+json"
	typeManifest = "application/vnd.oci.image.manifest.v1+json"
	typeConfig   = "application/vnd.oci.image.config.v1+json"
	typeLayer    = "application/vnd.oci.image.layer.v1.tar"

	AnnotationTag  = "org.opencontainers.image.ref.name"
	AnnotationName = "io.containerd.image.name"
)

// epoch is the timestamp of all files, which keeps the archive reproducible.
func epoch() time.Time { return time.Unix(0, 0).UTC() }

// Descriptor is an OCI content descriptor.
type Descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int64             `json:"size"`
	Platform    *Platform         `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

// Platform is what an image runs on.
type Platform struct {
	Architecture string `json:"architecture"`
	OS           string `json:"os"`
}

// blob is a content-addressed file. Its bytes are generated twice, to hash and to write them, so the
// image need not fit in memory.
type blob struct {
	digest string
	size   int64
	bytes  func(io.Writer) error
}

func newBlob(bytes func(io.Writer) error) (blob, error) {
	m := newMeter(io.Discard)
	if err := bytes(m); err != nil {
		return blob{}, err
	}
	return blob{digest: m.digest(), size: m.size, bytes: bytes}, nil
}

func jsonBlob(v any) (blob, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return blob{}, fmt.Errorf("encode: %w", err)
	}
	return newBlob(func(w io.Writer) error { _, err := w.Write(text); return err })
}

// Path returns the name of the content in an archive.
func (d Descriptor) Path() string { return "blobs/sha256/" + strings.TrimPrefix(d.Digest, "sha256:") }

func (b blob) path() string { return b.descriptor("").Path() }

func (b blob) descriptor(mediaType string) Descriptor {
	return Descriptor{MediaType: mediaType, Digest: b.digest, Size: b.size}
}

// meter counts and hashes the bytes written to it.
type meter struct {
	io.Writer
	sum  io.Writer
	hash func() []byte
	size int64
}

func newMeter(w io.Writer) *meter {
	h := sha256.New()
	return &meter{Writer: w, sum: h, hash: func() []byte { return h.Sum(nil) }}
}

func (m *meter) Write(p []byte) (int, error) {
	n, err := m.Writer.Write(p)
	_, _ = m.sum.Write(p[:n]) // cannot fail
	m.size += int64(n)
	return n, err
}

func (m *meter) digest() string { return "sha256:" + hex.EncodeToString(m.hash()) }

// writeBlob writes a blob and verifies that its digest has not changed.
func writeBlob(archive *tar.Writer, name string, b blob) error {
	if err := archive.WriteHeader(header(name, b.size, 0o644)); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	m := newMeter(archive)
	if err := b.bytes(m); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	if m.digest() != b.digest {
		return errors.New("a program changed while it was read")
	}
	return nil
}

// header returns a reproducible tar header.
func header(name string, size, mode int64) *tar.Header {
	return &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: mode, ModTime: epoch(), Format: tar.FormatUSTAR}
}
