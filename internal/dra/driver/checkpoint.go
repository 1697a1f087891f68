// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"k8s.io/apimachinery/pkg/version"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/atomicfile"
)

func (d *Driver) checkpointPath() string { return filepath.Join(d.cfg.StateDir, "networkdriver.json") }

// load activates the checkpointed spec until the API server provides one. An unreadable checkpoint is
// ignored.
func (d *Driver) load() {
	data, err := os.ReadFile(d.checkpointPath())
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	spec := &v2alpha1.CiliumNetworkDriverNodeConfigSpec{}
	if err == nil {
		err = json.Unmarshal(data, spec)
	}
	if err == nil {
		spec.SetDefaults()
		err = spec.ValidateFor(d.cfg.Node)
	}
	if err != nil {
		d.cfg.Log.Warn("cannot read the saved node configuration; waiting for the API server", "file", d.checkpointPath(), "error", err)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.active == nil && (!d.configured || d.invalid != nil) {
		d.active = spec
	}
}

// deleted reports whether the API server has confirmed that there is no configuration.
func (d *Driver) deleted() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.configured && d.latest == nil
}

// checkpointLoop saves the active spec after each change.
func (d *Driver) checkpointLoop(ctx context.Context) {
	for retry(ctx, d.checkpoint, func(err error, pause time.Duration) {
		d.cfg.Log.WarnContext(ctx, "cannot save the node configuration to disk; retrying", "error", err, "next", pause)
	}) {
		select {
		case <-d.dirty:
		case <-ctx.Done():
		}
	}
}

// checkpoint saves the active spec, or removes the file if the configuration was deleted.
func (d *Driver) checkpoint() error {
	spec := d.activeSpec()
	if spec == nil {
		if !d.deleted() {
			return nil
		}
		if err := os.Remove(d.checkpointPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the saved configuration: %w", err)
		}
		return nil
	}
	data, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	if before, err := os.ReadFile(d.checkpointPath()); err == nil && bytes.Equal(before, data) {
		return nil
	}
	const mode = 0o600
	return atomicfile.File(d.checkpointPath(), mode, bytes.NewReader(data))
}

// The first Kubernetes version that enables resource.k8s.io/v1 by default.
const minMajor, minMinor = 1, 34

// supported waits for the API server's version and checks it. A node with a checkpoint skips this,
// because it must release devices even during an API server outage.
func (d *Driver) supported(ctx context.Context) bool {
	if _, err := os.Stat(d.checkpointPath()); err == nil {
		return true
	}
	var v *version.Info
	ok := retry(ctx, func() (err error) {
		v, err = d.cfg.Client.Discovery().ServerVersion()
		return err
	}, func(err error, pause time.Duration) {
		d.cfg.Log.Warn("cannot read the API server version; retrying", "error", err, "next", pause)
	})
	if !ok {
		return false
	}
	if !versionSupported(v) {
		d.cfg.Log.Info("network driver disabled: it needs Kubernetes 1.34 or later", "version", v.GitVersion)
		return false
	}
	return true
}

// versionSupported treats an unparsable version as supported.
func versionSupported(v *version.Info) bool {
	var major, minor int
	_, err := fmt.Sscanf(v.Major+" "+v.Minor, "%d %d", &major, &minor) // some providers append "+"
	return err != nil || major > minMajor || (major == minMajor && minor >= minMinor)
}
