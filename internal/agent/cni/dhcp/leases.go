// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package dhcp

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
)

// lease is an attachment that got its address from the daemon.
type lease struct {
	sandbox    *record.Sandbox
	attachment *record.Attachment
	ipam       json.RawMessage
}

// leases returns the leases of the running pods whose sandboxes are wanted. An unreadable record affects only its own pod.
func (d *Daemon) leases(wanted func(containerID string) bool) (all []lease) {
	if _, err := os.Stat(filepath.Join(d.StateDir, statedir.Attachments)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	store, err := record.Open(d.StateDir)
	if err != nil {
		d.Log.Error("cannot read the records, so the DHCP leases of running pods are not renewed", "error", err)
		return nil
	}
	defer store.Close()
	boot := journal.BootID()
	sandboxes, err := record.All(store, boot)
	if err != nil {
		d.Log.Warn("cannot read a record", "error", err)
	}
	for _, s := range sandboxes {
		if !wanted(s.Body.Sandbox.ContainerID) {
			continue
		}
		for _, l := range leasesOf(s) {
			// On LXC, this pod reads another boot ID than weft-cni, so only the namespace shows that a pod runs.
			switch ended := s.EarlierBoot(boot) && !netnsExists(s); {
			case ended:
				d.skip(l, "its sandbox is from an earlier boot")
			case !s.Finished:
				d.skip(l, "its pod is starting or stopping")
			default:
				all = append(all, l)
			}
		}
	}
	return all
}

// netnsExists reports whether the sandbox's path still leads to the recorded network namespace.
func netnsExists(s *record.Sandbox) bool {
	var stat syscall.Stat_t
	if err := syscall.Stat(s.Body.Sandbox.Netns, &stat); err != nil {
		return false
	}
	return fmt.Sprintf("%d:%d", stat.Dev, stat.Ino) == s.Body.NetnsID
}

func (d *Daemon) logOf(l lease) *slog.Logger {
	return d.Log.With("pod", l.sandbox.Body.Plan.PodNamespace+"/"+l.sandbox.Body.Plan.PodName, "network", l.attachment.Network)
}

func (d *Daemon) skip(l lease, reason string) {
	d.logOf(l).Info("not resuming a DHCP lease", "reason", reason)
}

func leasesOf(s *record.Sandbox) (all []lease) {
	for i := range s.Attachments {
		a := &s.Attachments[i]
		for _, p := range a.Conf.Plugins {
			var conf struct{ IPAM json.RawMessage }
			var ipam struct{ DaemonSocketPath string }
			if p.IPAM != "dhcp" || !a.Present(s.Body.Plugged) || json.Unmarshal(p.Conf, &conf) != nil || json.Unmarshal(conf.IPAM, &ipam) != nil {
				continue
			}
			if ipam.DaemonSocketPath == "" || ipam.DaemonSocketPath == socket {
				all = append(all, lease{s, a, conf.IPAM})
			}
		}
	}
	return all
}
