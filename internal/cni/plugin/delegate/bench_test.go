// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate_test

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plugin/delegate"
	"github.com/weftnet/weft/test/binaries"
)

// BenchmarkRun compares Runner.Add of a no-op plugin with plain os/exec.
func BenchmarkRun(b *testing.B) {
	dir := binaries.Delegate(b, "pa")
	conf := []byte(`{"cniVersion":"1.0.0","name":"n","type":"pa"}`)
	b.Run("baseline", func(b *testing.B) {
		for b.Loop() {
			cmd := exec.Command(filepath.Join(dir, "pa"))
			cmd.Env = []string{"CNI_COMMAND=ADD"}
			cmd.Stdin = bytes.NewReader(conf)
			if _, err := cmd.Output(); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("chain", func(b *testing.B) {
		r := delegate.New(nil, nil)
		c := delegate.Call{Path: dir, Network: netconf.Network{
			Name:       "n",
			CNIVersion: "1.0.0",
			Plugins:    []netconf.Plugin{{Type: "pa", Conf: conf}},
		}, Started: func(int, delegate.Group) {}}
		for b.Loop() {
			if _, err := r.Add(b.Context(), c); err != nil {
				b.Fatal(err)
			}
		}
	})
}
