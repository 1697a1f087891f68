// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package daemonset

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/agent/cni/conflist"
	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	// MultusConfDir is the CNI configuration directory that Multus assumes.
	MultusConfDir = "/etc/cni/net.d"
	// MultusDaemonConf is the Multus daemon's configuration file, relative to the CNI configuration directory.
	MultusDaemonConf = "multus.d/daemon-config.json"
)

// Multus is a DaemonSet that runs Multus.
type Multus struct {
	*Set
	Container *corev1.Container
	Thick     bool
	OwnScript bool              // another project's script writes Multus' file
	Flags     map[string]string // by name, without dashes
}

// AsMultus returns nil unless s runs Multus. Its name says little: charts choose it, and give similar ones
// to Multus' add-ons.
func (s *Set) AsMultus() *Multus {
	pod := &s.Spec.Template.Spec
	if !slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.HostPath != nil }) {
		return nil
	}
	for _, c := range s.running() {
		m := &Multus{Set: s, Container: &c, Flags: parseFlags(words(&c))}
		if m.identify() {
			return m
		}
	}
	return nil
}

// identify reports whether m.Container runs Multus, and notes which kind.
func (m *Multus) identify() bool {
	c := m.Container
	image, tag := imageOf(c)
	ownImage := strings.HasSuffix(image, "multus") || strings.Contains(image, "multus-cni") || strings.Contains(image, "multus-thick")
	switch {
	case runs(c, "multus-daemon"):
		m.Thick = true
	case runs(c, "thin_entrypoint"):
	case ownImage && (len(c.Command) == 0 || runs(c, "entrypoint.sh")):
		settings, _ := m.volumeAt(c, path.Join(MultusConfDir, MultusDaemonConf))
		m.Thick = settings.ConfigMap != nil || strings.Contains(image+tag, "thick")
	case runs(c, "entrypoint.sh") && slices.Contains([]string{"multus", "multus-cni", "kube-multus"}, c.Name):
		m.OwnScript = true
	default:
		return false
	}
	return true
}

// Sidecar reports whether the DaemonSet also runs other software, and so must stay.
func (m *Multus) Sidecar() bool { return len(m.running()) > 1 }

// HasOldFlags recognizes the daemon of Multus 3, which has no file of settings. An image's tag may be the
// version of a distribution.
func (m *Multus) HasOldFlags() bool {
	return m.Flags["config"] == "" && (m.Flags["cni-config-dir"] != "" || m.Flags["multus-autoconfig-dir"] != "")
}

// RejectsConflist reports whether Multus would take Weft's file for the primary network, and exit over its version.
func (m *Multus) RejectsConflist() bool {
	chooses := cmp.Or(m.Flags["multus-conf-file"], "auto") == "auto" && m.Flags["multus-master-cni-file-name"] == ""
	differs := cmp.Or(m.Flags["cni-version"], conflist.Version) != conflist.Version && m.Flags["force-cni-version"] != "true"
	return runs(m.Container, "thin_entrypoint") && chooses && differs
}

// parseFlags reads -name=value, -name value and -name, which means true, with one or two dashes.
func parseFlags(words []string) map[string]string {
	flags := map[string]string{}
	for i, word := range words {
		if !strings.HasPrefix(word, "-") {
			continue
		}
		name, value, assigned := strings.Cut(strings.TrimLeft(word, "-"), "=")
		switch {
		case assigned:
		case i+1 < len(words) && !strings.HasPrefix(words[i+1], "-"):
			value = words[i+1]
		default:
			value = "true"
		}
		flags[name] = strings.Trim(value, `"'`)
	}
	return flags
}

// volumeAt returns the volume that holds a path of container c, and the path within that volume.
func (m *Multus) volumeAt(c *corev1.Container, file string) (volume corev1.Volume, within string) {
	longest := -1
	for _, mount := range c.VolumeMounts {
		at := strings.TrimSuffix(path.Clean(mount.MountPath), "/")
		rest, below := strings.CutPrefix(path.Clean(file)+"/", at+"/")
		volumes := m.Spec.Template.Spec.Volumes
		i := slices.IndexFunc(volumes, func(v corev1.Volume) bool { return v.Name == mount.Name })
		if below && i >= 0 && len(at) > longest {
			longest = len(at)
			volume = volumes[i]
			within = path.Join(mount.SubPath, rest)
		}
	}
	return volume, within
}

// HostPath translates a path of Multus' container. It returns "" if the path is not on the host.
func (m *Multus) HostPath(file string) string { return m.hostPathOf(m.Container, file) }

func (m *Multus) hostPathOf(c *corev1.Container, file string) string {
	volume, within := m.volumeAt(c, file)
	if volume.HostPath == nil || file == "" {
		return ""
	}
	return path.Join(volume.HostPath.Path, within)
}

// BinDir returns the host directory into which Multus installs its plugin, or "".
func (m *Multus) BinDir() string {
	dir := cmp.Or(m.Flags["cni-bin-dir"], "/host/opt/cni/bin")
	found := m.HostPath(dir)
	for _, c := range m.Spec.Template.Spec.InitContainers {
		flags := parseFlags(words(&c))
		found = cmp.Or(found, m.hostPathOf(&c, cmp.Or(flags["d"], flags["dest-dir"], dir)))
	}
	return found
}

// InstallsPlugins reports whether an init container from another image copies files into BinDir.
func (m *Multus) InstallsPlugins() bool {
	return slices.ContainsFunc(m.Spec.Template.Spec.InitContainers, func(c corev1.Container) bool {
		return c.Image != m.Container.Image && slices.ContainsFunc(c.VolumeMounts, func(v corev1.VolumeMount) bool {
			return m.hostPathOf(&c, v.MountPath) == m.BinDir()
		})
	})
}

// ReadFile reads a file of Multus' container from its ConfigMap.
func (m *Multus) ReadFile(ctx context.Context, api *rest.Client, file string) ([]byte, error) {
	volume, key := m.volumeAt(m.Container, file)
	if volume.ConfigMap == nil {
		return nil, errors.New("it is not in a ConfigMap")
	}
	for _, item := range volume.ConfigMap.Items {
		if item.Path == key {
			key = item.Key
			break
		}
	}
	o, err := api.Get(ctx, rest.ConfigMaps(), m.Namespace, volume.ConfigMap.Name)
	if err != nil {
		return nil, err
	}
	var config corev1.ConfigMap
	if err := json.Unmarshal(o.Raw, &config); err != nil {
		return nil, err
	}
	text, ok := config.Data[key]
	if !ok {
		return nil, fmt.Errorf("ConfigMap %s has no key %s", config.Name, key)
	}
	return []byte(text), nil
}
