// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/weftnet/weft/internal/agent/cni/multus"
)

const thinList = `{"cniVersion":%q,"name":"m","plugins":[{"type":"multus","kubeconfig":"/k","delegates":[%s]},{"type":"istio-cni"}]}`

// besideMultus gives Weft's conflist the name of a migration, on a node where one process runs.
func (h *host) besideMultus(process string) {
	h.Helper()
	h.ConfName = multus.Before
	must(h.T, os.Rename(h.published(), filepath.Join(h.ConfDir, h.ConfName)))
	h.ProcDir = h.TempDir()
	must(h.T, os.CopyFS(h.ProcDir, fstest.MapFS{"7/comm": {Data: []byte(process + "\n")}}))
}

// loseValues leaves the conflist of a finished migration on a node whose agent has the default settings.
func (h *host) loseValues() {
	h.Helper()
	h.besideMultus("kubelet")
	h.ConfName = multus.Beside
}

func (h *host) readConf(name string) string {
	h.Helper()
	b, err := os.ReadFile(filepath.Join(h.ConfDir, name))
	must(h.T, err)
	return string(b)
}

func TestRollbackRepairsThinMultus(t *testing.T) {
	for name, format := range map[string]string{
		multus.File:          `{"cniVersion":%q,"name":"m","type":"multus","delegates":[%s]}`,
		multus.File + "list": thinList,
	} {
		h := installed(t)
		must(t, os.WriteFile(filepath.Join(h.ConfDir, name), fmt.Appendf(nil, format, "1.0.0", h.readConf("00-weft.conflist")), 0o600))
		h.primary(map[string]any{"mtu": 1400}) // after Multus has started
		h.besideMultus("thin_entrypoint")
		h.withdrawUntil("")
		if got, want := h.readConf(name), fmt.Sprintf(format, "1.1.0", h.readConf("10-pa.conflist")); got != want {
			t.Errorf("%s is\n%s, want\n%s", name, got, want)
		}
	}
}

func TestRollbackBesideThickMultus(t *testing.T) {
	const primary = `{"type":"multus-shim","clusterNetwork":"/host/net.d/10-pa.conflist"}`
	for before, want := range map[string]string{
		primary:                  primary,
		`{"type":"multus-shim"}`: `{"type":"multus-shim"}`,
		`{"type":"multus-shim","clusterNetwork":"/host/net.d/00-weft.conflist"}`: primary,
	} {
		h := installed(t)
		must(t, os.WriteFile(filepath.Join(h.ConfDir, multus.File), []byte(before), 0o600))
		h.withdrawUntil("")
		if got := h.readConf(multus.File); got != want {
			t.Errorf("%s became %s, want %s", before, got, want)
		}
	}
}

func TestRemovalAfterLostValuesKeepsAppendedPlugins(t *testing.T) {
	h := installed(t)
	h.appendPlugin("00-weft.conflist", "istio-cni")
	h.loseValues()
	h.withdrawUntil("")
	h.wantChains("10-pa.conflist: pa istio-cni")
}

func TestRemovalDisablesTheFileOfARemovedMultus(t *testing.T) {
	both := []string{"00-multus.conflist: multus istio-cni", "10-pa.conflist: pa"}
	for name, c := range map[string]struct {
		prepare func(*host)
		want    []string
	}{
		"Multus is gone": {func(h *host) { h.besideMultus("kubelet") }, both[1:]},
		"lost values":    {(*host).loseValues, both[1:]},
		"never had Weft": {func(h *host) {
			h.besideMultus("kubelet")
			must(h.T, os.Remove(filepath.Join(h.ConfDir, multus.Before)))
		}, both},
		"Multus runs":  {func(h *host) { h.besideMultus("thin_entrypoint") }, both},
		"no migration": {func(h *host) { h.ProcDir = h.TempDir() }, both},
	} {
		t.Run(name, func(t *testing.T) {
			h := installed(t)
			must(t, os.WriteFile(h.ConfDir+"/00-multus.conflist", fmt.Appendf(nil, thinList, "1.1.0", h.readConf("10-pa.conflist")), 0o600))
			c.prepare(h)
			h.withdrawUntil("")
			h.wantChains(c.want...)
		})
	}
}
