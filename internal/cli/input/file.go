// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package input

import (
	"path/filepath"
	"slices"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
)

// Format is the type of a file's contents.
type Format int

// The formats that Read distinguishes.
const (
	Manifests Format = iota
	CNIConfig
	Kustomization
	MultusDaemonConfig // daemon-config.json of thick Multus
)

// File is one input.
type File struct {
	Name   string
	Data   []byte // manifests are converted to UTF-8
	Format Format
	InDir  bool // found in a directory, not named by the user
}

// NewFile detects the format of data.
func NewFile(name string, data []byte, inDir bool) File {
	f := File{Name: name, Data: data, InDir: inDir}
	switch ext := filepath.Ext(name); {
	case ext == ".conf" || ext == ".conflist":
		f.Format = CNIConfig
	case slices.Contains([]string{"kustomization.yaml", "kustomization.yml", "Kustomization"}, filepath.Base(name)):
		f.Format = Kustomization
	default:
		f.Data = manifests.ToUTF8(data)
		if len(f.Data) <= netconf.MaxBytes {
			f.Format = sniff(f.Data)
		}
	}
	return f
}

func sniff(data []byte) Format {
	o, err := netconf.ParseObject(data)
	has := func(keys ...string) bool {
		return slices.ContainsFunc(o.Keys(), func(key string) bool { return slices.Contains(keys, key) })
	}
	switch {
	case err != nil || has("kind", "apiVersion"):
		return Manifests
	case has("multusConfigFile", "multusAutoconfigDir", "chrootDir", "socketDir", "cniConfigDir") && !has("type"):
		return MultusDaemonConfig
	case has("type", "plugins"):
		return CNIConfig
	}
	return Manifests
}

// SkipReason explains why the file cannot be used as it is, or returns "".
func (f File) SkipReason() string {
	switch f.Format {
	case Kustomization:
		return "is a kustomization, which -f does not apply; use -k " + filepath.Dir(f.Name)
	case MultusDaemonConfig:
		return "is the configuration of the Multus daemon and is skipped; check it with weft doctor --migrate"
	default:
		return ""
	}
}
