// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package compat_test

import (
	"bytes"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/cli/netcheck/probe"
	cnirecord "github.com/weftnet/weft/internal/cni/record"
	drarecord "github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/ipam/lease"
)

// samples holds data that release 0.2.0 stored. Never regenerate it.
const samples = "testdata/626a118/"

// Every value of a sample must survive being decoded into today's type and encoded again.
func TestStoredDataOpensWhole(t *testing.T) {
	for name, into := range map[string]any{
		"attachments/cid1-eth0.jsonl": &cnirecord.Body{},
		"devices/uid-c1.jsonl":        &drarecord.Claim{},
		"ipamclaim.json":              &lease.Claim{},
		"vminetworkreport.json":       &v1alpha1.VMINetworkReport{},
		"probe-targets.json":          &[]probe.Target{},
	} {
		t.Run(name, func(t *testing.T) {
			stored := []byte(read(t, samples+name))
			if strings.HasSuffix(name, ".jsonl") {
				stored = intentBody(t, stored)
			}
			must(t, json.Unmarshal(stored, into))
			again, err := json.Marshal(into)
			must(t, err)
			kept := values(t, again)
			for _, value := range values(t, stored) {
				if !slices.Contains(kept, value) {
					t.Errorf("%T loses %s", into, value)
				}
			}
		})
	}
}

// intentBody returns the body of a record's last intent.
func intentBody(t *testing.T, record []byte) (body []byte) {
	t.Helper()
	for line := range bytes.Lines(record) {
		var entry struct{ Body journal.Intent }
		must(t, json.Unmarshal(line, &entry))
		if entry.Body.Body != nil {
			body = entry.Body.Body
		}
	}
	return body
}

func values(t *testing.T, text []byte) []string {
	t.Helper()
	var value any
	must(t, json.Unmarshal(text, &value))
	return leaves("", "", value)
}

// With a new ID, the node would no longer release the leases of its earlier pods.
func TestJournalKeepsItsID(t *testing.T) {
	dir, stored := t.TempDir()+"/state", read(t, samples+"journal-id")
	must(t, os.Mkdir(dir, 0o700))
	must(t, os.WriteFile(dir+"/journal-id", []byte(stored), 0o600))
	if id, err := journal.ID(dir); id+"\n" != stored || err != nil {
		t.Errorf("got ID %q, %v, want %q", id, err, stored)
	}
}
