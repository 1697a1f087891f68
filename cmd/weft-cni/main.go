// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command weft-cni is Weft's CNI plugin; see package plugin. The container runtime runs it as root in
// the host's namespaces. The agent runs "weft-cni apply" for hot-plug and orphan cleanup. It can also
// be installed as multus or multus-shim, so existing configurations keep working. Under the name
// weft-ipam it is the IPAM plugin that gives delegates the addresses that the agent leased.
package main

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/weftnet/weft/internal/cni/plugin"
	"github.com/weftnet/weft/internal/version"
)

func main() {
	runtime.GOMAXPROCS(1) // the process mostly waits, and more processors only wake more threads
	// These variables are meant for the container runtime. They could make this small process
	// spend all its time collecting garbage.
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		debug.SetGCPercent(100)
		debug.SetMemoryLimit(math.MaxInt64)
	}
	os.Exit(plugin.Main(plugin.Process{
		Name:    filepath.Base(os.Args[0]),
		Args:    os.Args[1:],
		Version: version.String,
		Getenv:  os.Getenv,
		Environ: os.Environ(),
		Stdin:   os.Stdin,
		Stdout:  os.Stdout,
		Stderr:  stderr{},
	}))
}

// stderr writes to descriptor 2. Unlike os.Stderr it survives a broken pipe, so logging a warning
// while the runtime restarts does not abort an ADD or DEL.
type stderr struct{}

func (stderr) Write(b []byte) (n int, err error) {
	for n < len(b) {
		m, err := syscall.Write(syscall.Stderr, b[n:])
		if err != nil && !errors.Is(err, syscall.EINTR) {
			return n, os.NewSyscallError("write stderr", err)
		}
		n += max(m, 0)
	}
	return n, nil
}
