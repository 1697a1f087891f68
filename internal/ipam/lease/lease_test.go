// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"k8s.io/apimachinery/pkg/util/validation"
)

func sample() *Lease {
	l := Object("blue", "default/data", netip.MustParseAddr("fd00::a2b"), Holder{
		Node: "node-a", Journal: "journal-id", Record: "attachments/c1-eth0", Token: "token", Container: "c1",
		Pod: Reference{Namespace: "default", Name: "launcher", UID: "pod-uid"}, Interface: "net1",
	})
	l.Spec.Claim = &Reference{Namespace: "default", Name: "vm.data", UID: "claim-uid"}
	return l
}

func load(t *testing.T, file string, into any) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err := errors.Join(err, json.Unmarshal(data, into)); err != nil {
		t.Fatal(err)
	}
}

// Never edit the samples. If a name changed, two versions of Weft would lease one address twice.
func TestRecordedLease(t *testing.T) {
	var recorded *Lease
	load(t, "testdata/v1/lease.json", &recorded)
	if diff := cmp.Diff(recorded, sample()); diff != "" {
		t.Errorf("lease (-recorded +current):\n%s", diff)
	}
	if got, want := Name("", onlyAddr), "e3b0c44298fc1c14.10.0.0.1"; got != want {
		t.Errorf("name %s, want %s", got, want)
	}
}

func TestSavedMemory(t *testing.T) {
	recorded, m := NewMemory(), NewMemory()
	load(t, "testdata/v1/memory.json", recorded)
	data, err := json.Marshal(recorded)
	if err := errors.Join(err, json.Unmarshal(data, m)); err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{`{}`, `[]`, `null`, `{"leases":{"a":null}}`, `{"leases":{"a":{}}}`, `{"leases":{},"claims":null}`} {
		if m.UnmarshalJSON([]byte(bad)) == nil {
			t.Errorf("loaded %s", bad)
		}
	}
	if _, err := m.Create(t.Context(), sample()); !errors.Is(err, ErrExists) {
		t.Errorf("create the saved lease: %v, want ErrExists", err)
	}
	if l, err := m.Create(t.Context(), Object("", "", onlyAddr)); err != nil || l.UID != "2" {
		t.Errorf("create another lease: %v, %v; want a new UID", l, err)
	}
}

func TestLongNodeName(t *testing.T) {
	long := strings.Repeat("n", maxLabelName)
	if errs := validation.IsQualifiedName(NodeLabel(long + "a")); len(errs) > 0 || NodeLabel(long+"a") == NodeLabel(long+"b") {
		t.Errorf("label %s is ambiguous or invalid: %v", NodeLabel(long+"a"), errs)
	}
}
