// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weftnet/weft/internal/agent/cni/dhcp"
	"github.com/weftnet/weft/internal/agent/config"
	"github.com/weftnet/weft/internal/logs"
)

func (h host) runDHCP(ctx context.Context, cfg config.Config) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the dhcp plugin: %w", err)
	}
	daemon := dhcp.Daemon{
		Binary:   filepath.Join(filepath.Dir(self), "dhcp"),
		StateDir: cfg.StateDir,
		Output:   h.stderr,
		Log:      logs.New(h.stderr, cfg.Log.Level, cfg.Log.Format),
	}
	return daemon.Run(ctx)
}
