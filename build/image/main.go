// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command image packs static binaries into an OCI archive for "ctr image import", "podman load" or
// "docker load". It needs no registry, base image or container tool.
//
// Each binary is placed in the root of an empty file system, and the first is the entry point. An
// argument NAME=BINARY adds a symlink. Binaries for several architectures produce a multi-platform
// index, and each architecture must have the same set.
//
// The output is reproducible and is written atomically.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/google/renameio/v2"

	"github.com/weftnet/weft/build/image/oci"
)

func main() {
	out := flag.String("o", "", "the archive to write")
	name := flag.String("name", "localhost/weft/weft:dev", "the image's `reference`, with registry and tag")
	check := flag.String("check", "", "the `archive` to check; nothing is written")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Usage: image -o ARCHIVE [-name REFERENCE] PROGRAM... [NAME=PROGRAM...]\n       image -check ARCHIVE")
		flag.PrintDefaults()
	}
	flag.Parse()
	if (*out == "" || flag.NArg() == 0) == (*check == "") {
		flag.Usage()
		os.Exit(2)
	}
	var err error
	if *check != "" {
		err = checkArchive(*check, os.Stdout)
	} else {
		err = run(*out, *name, flag.Args(), os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// run writes the archive and prints a summary.
func run(out, name string, paths []string, progress io.Writer) (err error) {
	images, err := newImages(name, paths)
	if err != nil {
		return err
	}
	a, err := oci.New(images...)
	if err != nil {
		return err
	}
	f, err := renameio.NewPendingFile(out, renameio.WithPermissions(0o644))
	if err != nil {
		return fmt.Errorf("make %s: %w", out, err)
	}
	defer func() { err = errors.Join(err, f.Cleanup()) }()
	if err := a.Write(f); err != nil {
		return fmt.Errorf("write %s: %w", out, err)
	}
	if err := f.CloseAtomicallyReplace(); err != nil {
		return fmt.Errorf("write %s: %w", out, err)
	}
	var platforms []string
	for _, image := range images {
		platforms = append(platforms, "linux/"+image.Arch)
	}
	fmt.Fprintf(progress, "wrote %s: %s (%s) %s\n", out, name, strings.Join(platforms, ", "), a.Heads[0].Digest)
	return nil
}
