// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

// STATUS returns 50 while primaryConf is missing or invalid. Other commands ignore the file.
func TestStatusOfThePrimaryConf(t *testing.T) {
	f := newFixture(t)
	dir := filepath.Join(f.dir, "net.d")
	primary := filepath.Join(dir, "10-primary.conflist")
	const good = `{"cniVersion":"0.4.0","name":"defnet","plugins":[{"type":"pa"}]}`
	f.conf["cniVersion"] = "1.1.0"
	f.conf["primaryConf"] = primary
	f.conf["delegates"] = []any{f.delegate("pa", "cniVersion", "1.1.0", "name", "defnet",
		"fail", map[string]any{"STATUS": map[string]any{"code": 51, "msg": "few addresses"}})}

	f.wantError("STATUS", cnierr.Unavailable, "10-primary.conflist")
	for _, broken := range []string{"", `{"cniVersion":`, `{"name":"defnet"}`, `{"name":"defnet","plugins":[]}`, `{"name":"defnet","type":7}`} {
		f.write(primary, broken)
		f.wantError("STATUS", cnierr.Unavailable, "10-primary.conflist")
	}
	f.wantCalls()
	f.pod()
	f.ok("ADD")
	f.ok("CHECK")
	f.ok("DEL")
	f.calls()

	f.write(primary, good)
	f.wantError("STATUS", cnierr.Limited, "few addresses")
	f.wantCalls("pa STATUS ")

	// A conflist may take all its plugins from its subdirectory.
	f.write(primary, `{"cniVersion":"1.0.0","name":"defnet"}`)
	f.wantError("STATUS", cnierr.Unavailable, "10-primary.conflist")
	f.write(filepath.Join(dir, "defnet", "10-pa.conf"), `{"type":"pa"}`)
	f.wantError("STATUS", cnierr.Limited, "few addresses")
	f.write(filepath.Join(dir, "defnet", "20-pb.conf"), `{"type":`)
	f.wantError("STATUS", cnierr.Unavailable, "chained plugins[1]")

	if err := os.Remove(primary); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(primary, 0o755); err != nil {
		t.Fatal(err)
	}
	f.wantError("STATUS", cnierr.Unavailable, "10-primary.conflist")
	f.conf["primaryConf"] = "net.d/10-primary.conflist"
	f.wantError("STATUS", cnierr.Config, "primaryConf")
}

func TestStatusIgnoresSecondaryNetworks(t *testing.T) {
	f := newFixture(t)
	primary := f.delegate("pa", "cniVersion", "1.1.0", "name", "defnet")
	f.conf["delegates"] = []any{primary, map[string]any{"type": 7}}
	f.ok("STATUS")
	f.wantCalls("pa STATUS ")

	delete(f.conf, "delegates")
	file := filepath.Join(f.dir, "net.d", "10-defnet.conf")
	f.write(file, f.json(primary))
	f.write(filepath.Join(f.dir, "net.d", "chain", "10.conf"), "{")
	f.nad("kube-system", "defnet", primary)
	f.conf["defaultNetworks"] = []string{"missing"}
	f.conf["auxiliaryCNIChainName"] = "chain"
	for _, name := range []string{file, "defnet"} {
		f.conf["clusterNetwork"] = name
		f.ok("STATUS")
		f.wantCalls("pa STATUS ")
	}
}

func TestStatusWaitsForASlowPrimary(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.conf["delegates"] = []any{f.delegate("pa", "cniVersion", "1.1.0", "name", "defnet", "sleep", map[string]any{"STATUS": "2s"})}
	f.ok("STATUS")
	f.wantCalls("pa STATUS ")
}
