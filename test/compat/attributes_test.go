// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package compat_test

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/dynamic-resource-allocation/deviceattribute"
)

var (
	// attributeConstant matches the declaration of an attribute's name.
	attributeConstant = regexp.MustCompile(`(Attribute\w+) +resourceapi\.QualifiedName = "([^"]+)"`)
	attributesMethod  = regexp.MustCompile(`(?s)\nfunc \(d Device\) Attributes\(\).*?\n}\n`)
	topologyMethod    = regexp.MustCompile(`(?s)\nfunc \(t Topology\) AddTo\(.*?\n}\n`)
	identifier        = regexp.MustCompile(`\w+`)
)

// attributeSurface lists the names of the attributes that each device manager publishes, and those that every
// device gets. The selectors of DeviceClasses read them.
func attributeSurface(t *testing.T) (items []string) {
	t.Helper()
	topology := read(t, "internal/dra/device/pci.go")
	common := read(t, "internal/dra/publish/build.go")

	byIdentifier := map[string]string{
		"GetPCIBusIDAttribute":            string(deviceattribute.StandardDeviceAttributePCIBusID),
		"StandardDeviceAttributePCIeRoot": string(deviceattribute.StandardDeviceAttributePCIeRoot),
		"StandardDeviceAttributeNUMANode": string(deviceattribute.StandardDeviceAttributeNUMANode),
	}
	for _, m := range attributeConstant.FindAllStringSubmatch(read(t, "internal/dra/device/device.go")+common, -1) {
		byIdentifier[m[1]] = m[2]
	}
	constantsIn := func(prefix, code string) (items []string) {
		for _, word := range identifier.FindAllString(code, -1) {
			if name, ok := byIdentifier[word]; ok {
				items = append(items, prefix+name)
			}
		}
		return items
	}

	files, err := filepath.Glob("internal/dra/provider/*/device.go")
	require.NoError(t, err)
	for _, path := range files {
		code := attributesMethod.FindString(read(t, path))
		require.NotEmpty(t, code, "%s must have the method Attributes", path)
		if strings.Contains(code, ".AddTo(") {
			code += topologyMethod.FindString(topology)
		}

		prefix := "attribute " + filepath.Base(filepath.Dir(path)) + " "
		items = slices.Concat(items, matches(prefix, `"(\w+)"`, code), constantsIn(prefix, code))
	}
	return append(items, constantsIn("attribute all ", common)...)
}
