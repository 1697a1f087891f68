// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plugin/multuscache"
	"github.com/weftnet/weft/internal/cni/record"
)

// runtimeCache is where containerd and CRI-O let libcni cache their CNI calls.
const runtimeCache = "/var/lib/cni"

// inUse reports whether the runtime lists a sandbox or its network namespace still exists.
func (h *handler) inUse(s *record.Sandbox) bool {
	sb := s.Body.Sandbox
	if slices.Contains(h.conf.ValidAttachments, netconf.ValidAttachment{ContainerID: sb.ContainerID, IfName: sb.IfName}) {
		return true
	}
	return !s.EarlierBoot(h.boot) && isNamespace(recordedNetns(s))
}

// listRunning completes the runtime's list with the sandboxes that it or Multus attached without Weft
// and whose network namespace still exists.
func (h *handler) listRunning() {
	for _, dir := range []string{runtimeCache, h.conf.CNIDir} {
		for id, path := range multuscache.Namespaces(dir) {
			if !h.listed(id) && isNamespace(path) {
				h.conf.ValidAttachments = append(h.conf.ValidAttachments, netconf.ValidAttachment{ContainerID: id, IfName: defaultIfName})
			}
		}
	}
}

// liveSet holds the attachments in use, by CNI network name, and their container IDs.
type liveSet struct {
	byName     map[string][]netconf.ValidAttachment
	containers map[string]bool
}

func (l liveSet) add(network, containerID, ifName string) {
	l.byName[network] = append(l.byName[network], netconf.ValidAttachment{ContainerID: containerID, IfName: ifName})
	l.containers[containerID] = true
}

// liveByName returns the attachments in use, by CNI network name.
func (h *handler) liveByName(podNetwork string) (map[string][]netconf.ValidAttachment, error) {
	live := liveSet{map[string][]netconf.ValidAttachment{}, map[string]bool{}}
	if err := h.liveRecords(live); err != nil {
		return nil, err
	}
	if err := h.liveMultus(live); err != nil {
		return nil, err
	}
	if err := h.liveUnknown(live, podNetwork); err != nil {
		return nil, err
	}
	return live.byName, nil
}

// liveRecords adds the recorded attachments. An unreadable record is an error, because GC could
// release addresses that it holds.
func (h *handler) liveRecords(live liveSet) error {
	all, err := record.All(h.store, h.boot)
	for _, s := range all {
		live.containers[s.Body.Sandbox.ContainerID] = true
		for _, a := range s.Attachments {
			if !a.Undone {
				live.add(a.Conf.Name, s.Body.Sandbox.ContainerID, a.IfName)
			}
		}
	}
	return stateError("", err)
}

// liveMultus adds the attachments in Multus' cache files.
func (h *handler) liveMultus(live liveSet) error {
	ids, err := multuscache.List(h.conf.CNIDir)
	if err != nil {
		return stateError("", err)
	}
	for _, id := range ids {
		found, err := multuscache.Load(h.conf.CNIDir, id, defaultIfName)
		// Multus never removes truncated files. One whose sandbox is gone holds nothing, and gcMultus
		// has logged it.
		if err != nil && h.listed(id) {
			return &cnierr.Error{Code: cnierr.State, Object: "Multus file " + filepath.Join(h.conf.CNIDir, id), Text: err.Error(), Err: err}
		}
		for _, a := range found {
			live.add(a.Conf.Name, id, a.IfName)
		}
	}
	return nil
}

// liveUnknown adds the listed sandboxes that have no record or Multus cache file. Either the runtime
// attached them directly to the primary network while Weft's configuration was absent, or only Multus'
// result files remain.
func (h *handler) liveUnknown(live liveSet, podNetwork string) error {
	for _, v := range h.conf.ValidAttachments {
		if live.containers[v.ContainerID] {
			continue
		}
		if podNetwork != "" {
			live.byName[podNetwork] = append(live.byName[podNetwork], v)
		}
		found, err := multuscache.Load(h.conf.CNIDir, v.ContainerID, v.IfName)
		if err != nil {
			return stateError("", fmt.Errorf("sandbox %s: %w", v.ContainerID, err))
		}
		for _, a := range found {
			live.byName[a.Conf.Name] = append(live.byName[a.Conf.Name], netconf.ValidAttachment{ContainerID: v.ContainerID, IfName: a.IfName})
		}
	}
	return nil
}
