// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package record_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam"
)

// The sample records a hot-plug that kept interface a, removed b and added c. Never regenerate it.
func TestReadToken(t *testing.T) {
	const key = "cid1-eth0"
	b, err := os.ReadFile("testdata/leases/v1/" + key + ".jsonl")
	if err != nil {
		t.Fatal(err)
	}
	whole := string(b)
	intent := strings.SplitAfter(whole, "\n")[0]

	for name, c := range map[string]struct {
		file, boot, token, addr string
		want                    ipam.TokenState
	}{
		"kept":                   {file: whole, boot: boot, token: "token-a", addr: "10.2.0.7", want: ipam.TokenLive},
		"kept, another address":  {file: whole, boot: boot, token: "token-a", addr: "10.2.0.8", want: ipam.TokenDead},
		"added":                  {file: whole, boot: boot, token: "token-c", addr: "10.4.0.7", want: ipam.TokenLive},
		"added, another address": {file: whole, boot: boot, token: "token-c", addr: "10.4.0.8", want: ipam.TokenDead},
		"unanswered":             {file: intent, boot: boot, token: "token-c", addr: "10.4.0.8", want: ipam.TokenLive},
		"not yet undone":         {file: intent, boot: boot, token: "token-b", addr: "10.3.0.7", want: ipam.TokenLive},
		"undone":                 {file: whole, boot: boot, token: "token-b", addr: "10.3.0.7", want: ipam.TokenDead},
		"rebooted":               {file: whole, boot: "next-boot", token: "token-a", addr: "10.2.0.7", want: ipam.TokenDead},
		"unknown boot":           {file: whole, token: "token-a", addr: "10.2.0.7", want: ipam.TokenLive},
		"another token":          {file: whole, boot: boot, token: "token-d", addr: "10.2.0.7", want: ipam.TokenAbsent},
		"no record":              {boot: boot, token: "token-a", addr: "10.2.0.7", want: ipam.TokenAbsent},
		"quarantined":            {file: "x" + whole, boot: boot, token: "token-a", addr: "10.2.0.7", want: ipam.TokenLost},
	} {
		t.Run(name, func(t *testing.T) {
			store, err := journal.Open(filepath.Join(t.TempDir(), "state", "attachments"), record.Kind)
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			if err := os.WriteFile(store.Path(key), []byte(c.file), 0o600); err != nil {
				t.Fatal(err)
			}

			addr := netip.MustParseAddr(c.addr)
			if _, err := record.ReadToken(store, key, c.boot, c.token, addr); (err != nil) != (c.want == ipam.TokenLost) {
				t.Errorf("before locking: %v", err)
			}
			// Locking quarantines a corrupt record and removes an empty one.
			if rec, _ := store.TryAcquire(key); rec != nil {
				rec.Close()
			}
			if got, err := record.ReadToken(store, key, c.boot, c.token, addr); got != c.want || err != nil {
				t.Errorf("got %v, %v, want %v", got, err, c.want)
			}
		})
	}
}
