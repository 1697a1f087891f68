// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command istio runs the installer of Istio's CNI plugin. It prints "ready" or "unready" whenever
// the installer's readiness changes. On SIGTERM it uninstalls, as its pod does.
//
//	istio CONF_DIR BIN_DIR IMAGE_DIR [OWNED_FILE]
//
// IMAGE_DIR holds bin/istio-cni and account/token. OWNED_FILE turns on istioOwnedCNIConfig.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"istio.io/istio/cni/pkg/config"
	"istio.io/istio/cni/pkg/install"
)

func main() {
	a := os.Args
	cfg := &config.InstallConfig{
		MountedCNINetDir:      a[1],
		CNIBinTargetDirs:      []string{a[2]},
		ChainedCNIPlugin:      true,
		CNIAgentRunDir:        a[3],
		CNIBinSourceDir:       filepath.Join(a[3], "bin"),
		K8sServiceAccountPath: filepath.Join(a[3], "account"),
		// The installer only writes this address into a kubeconfig.
		K8sServiceHost: "127.0.0.1",
		K8sServicePort: "1",
		SkipTLSVerify:  true,
		KubeconfigMode: 0o600,
	}
	if len(a) > 4 {
		cfg.AmbientEnabled = true
		cfg.IstioOwnedCNIConfig = true
		cfg.IstioOwnedCNIConfigFilename = a[4]
	}
	if err := run(cfg); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(cfg *config.InstallConfig) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	var ready atomic.Value
	ready.Store(false)
	go func() {
		was := false
		for range time.Tick(20 * time.Millisecond) {
			if is := ready.Load().(bool); is != was {
				state := "unready"
				if is {
					state = "ready"
				}
				fmt.Fprintln(os.Stdout, state)
				was = is
			}
		}
	}()

	installer := install.NewInstaller(cfg, &ready)
	// Run does not return while it keeps rewriting a file that is not the first.
	failed := make(chan error, 1)
	go func() { failed <- installer.Run(ctx) }()

	select {
	case err := <-failed:
		if !errors.Is(err, context.Canceled) {
			return err
		}
	case <-ctx.Done():
	}
	return installer.Cleanup()
}
