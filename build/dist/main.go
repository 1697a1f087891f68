// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command dist assembles a release from the binaries and the image that "make dist" has built.
// It runs in the repository's root, takes platforms as OS/ARCH arguments, and writes
// reproducible files.
package main

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The image that deploy/ refers to.
const devRepository, devTag = "localhost/weft/weft", "dev"

const chartDir = "deploy/helm/weft"

type release struct {
	out, bin, image, version string
	checksums                []byte
}

func main() {
	var r release
	flag.StringVar(&r.out, "o", "dist", "output `directory`")
	flag.StringVar(&r.bin, "bin", "bin", "`directory` with weft-images.tar and one OS-ARCH directory per platform")
	flag.StringVar(&r.image, "image", devRepository+":"+devTag, "image `name` for the chart and install.yaml")
	flag.StringVar(&r.version, "version", "", "semantic version")
	flag.Parse()
	r.version = strings.TrimPrefix(r.version, "v")
	if err := r.run(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

func (r *release) run(platforms []string) error {
	if !regexp.MustCompile(`^\d+\.\d+\.\d+([-+][-+.0-9A-Za-z]+)?$`).MatchString(r.version) {
		return fmt.Errorf("version %q: Helm needs a semantic version such as v1.2.3", r.version)
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return err
	}

	type artifact struct {
		name  string
		build func() ([]byte, error)
	}
	artifacts := []artifact{{"install.yaml", r.installYAML}, {"weft-" + r.version + ".tgz", r.chart}}
	if slices.ContainsFunc(platforms, func(p string) bool { return strings.HasPrefix(p, "linux/") }) {
		artifacts = append(artifacts, artifact{"weft_" + r.version + "_image.tar", func() ([]byte, error) {
			return os.ReadFile(filepath.Join(r.bin, "weft-images.tar"))
		}})
	}
	for _, platform := range platforms {
		name := "weft_" + r.version + "_" + strings.ReplaceAll(platform, "/", "_")
		artifacts = append(artifacts, artifact{name + ".tar.gz", func() ([]byte, error) { return r.archive(name, platform) }})
	}

	for _, a := range artifacts {
		data, err := a.build()
		if err == nil {
			err = os.WriteFile(filepath.Join(r.out, a.name), data, 0o644)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", a.name, err)
		}
		r.checksums = fmt.Appendf(r.checksums, "%x  %s\n", sha256.Sum256(data), a.name)
		fmt.Println("wrote", filepath.Join(r.out, a.name))
	}
	return os.WriteFile(filepath.Join(r.out, "checksums.txt"), r.checksums, 0o644)
}

// installYAML concatenates the resources of deploy/kustomization.yaml.
func (r *release) installYAML() ([]byte, error) {
	deploy := files{}
	if err := deploy.addDir("", "deploy"); err != nil {
		return nil, err
	}
	var kustomization struct{ Resources []string }
	err := yaml.Unmarshal(deploy["kustomization.yaml"].data, &kustomization)
	var all []byte
	for _, name := range kustomization.Resources {
		all = fmt.Appendf(all, "---\n%s", deploy[name].data)
	}
	return bytes.ReplaceAll(all, []byte(devRepository+":"+devTag), []byte(r.image)), err
}

// chart packages the Helm chart with the release's version and image.
func (r *release) chart() ([]byte, error) {
	chart, err := r.chartFiles()
	if err != nil {
		return nil, err
	}
	return chart.tarGz("weft")
}

func (r *release) chartFiles() (files, error) {
	repository, tag, found := strings.CutLast(r.image, ":")
	if !found || strings.Contains(tag, "/") { // a colon before a slash begins the registry's port
		return nil, fmt.Errorf("image %q has no tag", r.image)
	}
	chart := files{}
	if err := chart.addDir("", chartDir); err != nil {
		return nil, err
	}
	for _, edit := range []struct{ file, key, value string }{
		{"Chart.yaml", "version", r.version},
		{"Chart.yaml", "appVersion", r.version},
		{"Chart.yaml", "  weftnet.github.io/image-tag", tag},
		{"values.yaml", "  repository", repository},
		{"values.yaml", "  tag", ""}, // selects the tag in Chart.yaml
	} {
		line := regexp.MustCompile(`(?m)^` + edit.key + `: .*`)
		chart[edit.file] = file{data: line.ReplaceAllLiteral(chart[edit.file].data, fmt.Appendf(nil, "%s: %q", edit.key, edit.value))}
	}
	return chart, nil
}
