// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/build/image/oci"
)

const reference = "localhost/weft/test:1"

// built is a small static program for linux/amd64, linked once.
var built = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "image")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	source, path := filepath.Join(dir, "main.go"), filepath.Join(dir, "program")
	if err := os.WriteFile(source, []byte("package main\n\nfunc main() {}\n"), 0o644); err != nil {
		return nil, err
	}
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", path, source)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux", "GOARCH=amd64", "GOWORK=off", "GOFLAGS=")
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	return os.ReadFile(path)
})

// compile returns a binary for linux/arch. It patches the ELF header and appends the name, which
// avoids cross-compiling.
func compile(t *testing.T, name, arch string) string {
	t.Helper()
	b, err := built()
	if err != nil {
		t.Fatal(err)
	}
	b = append(bytes.Clone(b), name...)
	binary.LittleEndian.PutUint16(b[18:], uint16(map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}[arch]))
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, b, 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// pack runs the command and returns the archive's bytes.
func pack(t *testing.T, name string, paths ...string) []byte {
	t.Helper()
	out := filepath.Join(t.TempDir(), "image.tar")
	if err := run(out, name, paths, io.Discard); err != nil {
		t.Fatal(err)
	}
	return read(t, out)
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// unpack reads a tar archive and fails on headers that are not reproducible.
func unpack(t *testing.T, archive []byte, mode int64) map[string][]byte {
	t.Helper()
	files := map[string][]byte{}
	dirs := map[string]bool{".": true}
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		require.NoError(t, err)

		name := filepath.Clean(h.Name)
		assert.True(t, dirs[filepath.Dir(name)], "%s comes before its directory, so only root can copy the archive with skopeo", name)
		if h.Typeflag == tar.TypeDir {
			dirs[name] = true
			continue
		}

		b, err := io.ReadAll(r)
		require.NoError(t, err)
		assert.Zero(t, h.Uid, h.Name)
		assert.Zero(t, h.Gid, h.Name)
		assert.Empty(t, h.Uname, h.Name)
		assert.WithinDuration(t, time.Unix(0, 0), h.ModTime, 0, h.Name)
		assert.Equal(t, mode, h.Mode, h.Name)
		files[h.Name] = b
	}
}

func decode[T any](t *testing.T, files map[string][]byte, name string) T {
	t.Helper()
	var v T
	b, ok := files[name]
	if !ok {
		t.Fatalf("the archive has no %s", name)
	}
	if err := json.Unmarshal(b, &v); err != nil {
		t.Fatalf("decode %s: %v", name, err)
	}
	return v
}

// blobOf resolves a descriptor and checks its size.
func blobOf(t *testing.T, files map[string][]byte, d oci.Descriptor) string {
	t.Helper()
	path := "blobs/sha256/" + strings.TrimPrefix(d.Digest, "sha256:")
	if got := int64(len(files[path])); got != d.Size {
		t.Fatalf("%s has %d bytes, announced are %d", path, got, d.Size)
	}
	return path
}

// Both the OCI index and Docker's manifest lead to the binaries.
func TestReadBack(t *testing.T) {
	first, second := compile(t, "first", "amd64"), compile(t, "second", "amd64")
	files := unpack(t, pack(t, reference, first, second), 0o644)
	for path, b := range files {
		if name, ok := strings.CutPrefix(path, "blobs/sha256/"); ok {
			sum := sha256.Sum256(b)
			assert.Equal(t, name, hex.EncodeToString(sum[:]), path)
		}
	}

	assert.Equal(t, "1.0.0", decode[map[string]string](t, files, "oci-layout")["imageLayoutVersion"])
	index := decode[struct{ Manifests []oci.Descriptor }](t, files, "index.json")
	require.Len(t, index.Manifests, 1)
	head := index.Manifests[0]
	want := map[string]string{oci.AnnotationName: reference, oci.AnnotationTag: "1"}
	assert.Equal(t, want, head.Annotations, "annotations")
	assert.Equal(t, &oci.Platform{Architecture: "amd64", OS: "linux"}, head.Platform, "platform")
	manifest := decode[struct {
		Config oci.Descriptor
		Layers []oci.Descriptor
	}](t, files, blobOf(t, files, head))
	require.Len(t, manifest.Layers, 1)
	layer := blobOf(t, files, manifest.Layers[0])
	config := decode[struct {
		Architecture, OS string
		Config           struct{ Entrypoint []string }
		RootFS           struct {
			Type    string
			DiffIDs []string `json:"diff_ids"`
		}
	}](t, files, blobOf(t, files, manifest.Config))
	assert.Equal(t, "amd64", config.Architecture)
	assert.Equal(t, "linux", config.OS)
	assert.Equal(t, "layers", config.RootFS.Type)
	assert.Equal(t, []string{"/first"}, config.Config.Entrypoint)
	assert.Equal(t, []string{manifest.Layers[0].Digest}, config.RootFS.DiffIDs)

	type dockerImage struct {
		Config           string
		RepoTags, Layers []string
	}
	docker := decode[[]dockerImage](t, files, "manifest.json")
	wantDocker := []dockerImage{{Config: blobOf(t, files, manifest.Config), RepoTags: []string{reference}, Layers: []string{layer}}}
	assert.Equal(t, wantDocker, docker, "manifest.json")

	root := unpack(t, files[layer], 0o755)
	assert.Equal(t, map[string][]byte{"first": read(t, first), "second": read(t, second)}, root, "the layer's contents differ from the binaries")
}

// The archive does not depend on the binaries' times, paths or modes.
func TestReproducible(t *testing.T) {
	path := compile(t, "program", "arm64")
	archive := pack(t, reference, path)
	elsewhere := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(elsewhere, read(t, path), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(elsewhere, time.Time{}, time.Unix(1_000_000_000, 0)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(archive, pack(t, reference, elsewhere)) {
		t.Error("the same binary produced a different archive")
	}
	if bytes.Equal(archive, pack(t, "localhost/weft/test:2", path)) {
		t.Error("another name gave the same archive")
	}
	index := decode[struct{ Manifests []oci.Descriptor }](t, unpack(t, archive, 0o644), "index.json")
	if got := index.Manifests[0].Platform.Architecture; got != "arm64" {
		t.Errorf("architecture is %q for an arm64 binary", got)
	}
}

// Binaries that cannot run in the image are rejected, and no archive is written.
func TestRefused(t *testing.T) {
	amd, arm := compile(t, "program", "amd64"), compile(t, "program", "arm64")
	script := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(script, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}

	cases := map[string]struct {
		name  string
		paths []string
		words []string
	}{
		"a script":       {reference, []string{script}, []string{script}},
		"no such file":   {reference, []string{script + "x"}, []string{script + "x"}},
		"one name twice": {reference, []string{amd, amd}, []string{"would both be /program"}},
		"one architecture lacks a binary": {
			reference,
			[]string{amd, compile(t, "second", "amd64"), arm},
			[]string{"second is built for amd64, and there is no second for arm64"},
		},
		"all errors at once": {reference, []string{script, amd, compile(t, "second", "arm64")}, []string{script, "no program for arm64", "no second for amd64"}},
		"name without tag":   {"localhost/weft", []string{amd}, []string{`"localhost/weft"`}},
		"name without registry": {
			"weft/weft:dev",
			[]string{amd},
			[]string{`"weft" is not a registry`},
		},
		"dynamic": {reference, []string{dynamic(t)}, []string{"dynamic loader"}},
	}

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			out := filepath.Join(t.TempDir(), "image.tar")
			err := run(out, c.name, c.paths, io.Discard)

			if err == nil {
				t.Fatal("accepted")
			}
			for _, word := range c.words {
				if !strings.Contains(err.Error(), word) {
					t.Errorf("%q does not contain %q", err, word)
				}
			}
			if left, _ := os.ReadDir(filepath.Dir(out)); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

// dynamic returns a binary that requests a dynamic loader.
func dynamic(t *testing.T) string {
	t.Helper()
	path := compile(t, "dynamic", "amd64")
	b := read(t, path)
	// The type of a program header is its first four bytes; the first header follows the ELF
	// header of 64 bytes. PT_PHDR, which Go writes there, becomes PT_INTERP.
	if b[64] != 6 {
		t.Fatalf("the first program header is of type %d, not PT_PHDR", b[64])
	}
	b[64] = 3
	if err := os.WriteFile(path, b, 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// A binary that changes between hashing and writing is detected.
func TestProgramChangesWhilePacked(t *testing.T) {
	path := compile(t, "program", "amd64")
	img, err := oci.New(oci.Image{Name: reference, Arch: "amd64", Files: []oci.File{{Name: "program", Source: path}}})
	if err != nil {
		t.Fatal(err)
	}
	b := read(t, path)
	b[len(b)-1] ^= 1
	if err := os.WriteFile(path, b, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := img.Write(io.Discard); err == nil {
		t.Error("write accepted a binary that does not match its digest")
	}
}

// A failed run keeps the previous archive.
func TestNothingHalfWritten(t *testing.T) {
	out := filepath.Join(t.TempDir(), "image.tar")
	if err := os.WriteFile(out, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := run(out, reference, []string{out}, io.Discard); err == nil {
		t.Fatal("packed a file that is not an executable")
	}
	if got := string(read(t, out)); got != "old" {
		t.Errorf("the archive is now %q", got)
	}
	if err := run(filepath.Join(out, "x"), reference, []string{compile(t, "program", "amd64")}, io.Discard); err == nil {
		t.Error("wrote below a file")
	}
}

// An alias is a symlink. A missing target or a duplicate name is an error.
func TestAlias(t *testing.T) {
	first := compile(t, "first", "amd64")
	files := unpack(t, pack(t, reference, first, "other=first"), 0o644)
	manifest := decode[struct{ Layers []oci.Descriptor }](t, files, blobOf(t, files, decode[struct{ Manifests []oci.Descriptor }](t, files, "index.json").Manifests[0]))
	links := map[string]string{}
	for r := tar.NewReader(bytes.NewReader(files[blobOf(t, files, manifest.Layers[0])])); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		links[h.Name] = h.Linkname
	}
	if d := cmp.Diff(map[string]string{"first": "", "other": "first"}, links); d != "" {
		t.Errorf("root (-want +got):\n%s", d)
	}
	for _, wrong := range []string{"other=second", "first=first", "=first", "..=first"} {
		if err := run(filepath.Join(t.TempDir(), "image.tar"), reference, []string{first, wrong}, io.Discard); err == nil || !strings.Contains(err.Error(), wrong) {
			t.Errorf("%s: got the error %v, want one that names it", wrong, err)
		}
	}
}
