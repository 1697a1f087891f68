// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/build"
)

// describeVersion names the checkout by its commit and the changelog's newest release.
func describeVersion(ctx context.Context) (string, error) {
	commit, errCommit := exec.CommandContext(ctx, "git", "rev-parse", "--short=8", "HEAD").Output()
	changelog, err := os.ReadFile("CHANGELOG.md")
	if err := errors.Join(errCommit, err); err != nil {
		return "", fmt.Errorf("determine the version of Weft: %w", err)
	}
	return fmt.Sprintf("%s (commit %s)", newestRelease(changelog), bytes.TrimSpace(commit)), nil
}

func newestRelease(changelog []byte) string {
	heading := regexp.MustCompile(`(?m)^## [\d.]+`).Find(changelog)
	release := string(bytes.TrimPrefix(heading, []byte("## ")))
	if bytes.Contains(changelog, []byte("\n## Unreleased\n")) {
		return "after " + release
	}
	return release
}

// describeControlPlane builds Kubernetes, and names its version. It names etcd's too, which decides whether
// the API server can stream a list and serve it from its cache.
func describeControlPlane(ctx context.Context, builder build.Builder, kubernetes string) (string, error) {
	set, version, err := builder.Kubernetes(ctx, kubernetes)
	if err != nil {
		return "", err
	}
	args := append(set.Command(lab.Etcd), "--version")
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).Output()
	if err != nil {
		return "", fmt.Errorf("determine the version of etcd: %w", err)
	}
	return fmt.Sprintf("Kubernetes %s, etcd %s", strings.TrimPrefix(version, "v"), regexp.MustCompile(`\d[\d.]+`).Find(out)), nil
}
