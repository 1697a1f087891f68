// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const chartDir = "deploy/helm/weft"

// chart returns the chart's copies of deploy/, preferring freshly generated files. The templates
// replace the kustomizations, and test/install compares the two.
func chart(files map[string][]byte) (map[string][]byte, error) {
	var paths []string
	for _, pattern := range []string{
		"*.yaml", "dhcp/*.yaml", "ipam/*.yaml", "network-driver/*.yaml", "operator/*.yaml", "operator/pods/webhook.yaml", "services/*.yaml", "placement/*.yaml",
		"network-status/*/*.yaml", "policy/*.yaml", "vmi/*.yaml", "vmi/*/*.yaml", "startup-taint/*.yaml",
		"upkeep/*.yaml", "withdraw/*.yaml", "monitoring/alerts.yaml", "monitoring/dashboard.json",
	} {
		found, err := filepath.Glob(filepath.Join("deploy", pattern))
		if err != nil {
			return nil, err
		}
		paths = append(paths, found...)
	}

	copies := map[string][]byte{}
	for _, path := range paths {
		if filepath.Base(path) == "kustomization.yaml" {
			continue
		}
		data, made := files[path]
		if !made {
			var err error
			if data, err = os.ReadFile(path); err != nil {
				return nil, fmt.Errorf("read a manifest for the chart: %w", err)
			}
		}
		name := strings.TrimPrefix(path, "deploy/")
		dir := "files"
		if strings.HasPrefix(name, "crd-") {
			dir = "crds"
			data = append([]byte("---\n"), data...) // Helm 3's "show crds" prints no separators
		}
		copies[filepath.Join(chartDir, dir, name)] = data
	}
	return copies, nil
}
