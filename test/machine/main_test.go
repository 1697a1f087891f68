// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package machine_test

import (
	"os"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// TestMain also serves as the entry point of the bond plugin.
func TestMain(m *testing.M) {
	if os.Getenv(bondEnv) != "" {
		bondPlugin()
		return
	}
	os.Exit(kerneltest.Main(m))
}

func requireVM(t *testing.T) {
	t.Helper()
	if !kerneltest.InMachine() {
		t.Skip("kernel: needs the lab VM with two SR-IOV NICs (make vm-test)")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
