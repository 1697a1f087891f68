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
	"github.com/stretchr/testify/assert"
	"k8s.io/apimachinery/pkg/api/validate/content"
)

func sample() *Lease {
	l := Object("blue", "default/data", netip.MustParseAddr("fd00::a2b"), Holder{
		Node:      "node-a",
		Journal:   "journal-id",
		Record:    "attachments/c1-eth0",
		Token:     "token",
		Container: "c1",
		Pod:       Reference{Namespace: "default", Name: "launcher", UID: "pod-uid"},
		Interface: "net1",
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

// An imported lease has no record or token, and a long node name is hashed in its label.
func TestRecordedImportedLease(t *testing.T) {
	var recorded *Lease
	load(t, "testdata/v1/imported.json", &recorded)
	current := Object("", "", netip.MustParseAddr("10.0.7.9"), Holder{
		Node:      strings.Repeat("n", 64),
		Container: "c1",
		Pod:       Reference{Namespace: "default", Name: "web-0", UID: "pod-uid"},
		Interface: "net1",
	})
	if diff := cmp.Diff(recorded, current); diff != "" {
		t.Errorf("lease (-recorded +current):\n%s", diff)
	}
}

func TestLongNodeName(t *testing.T) {
	long := strings.Repeat("n", maxLabelName)
	if errs := content.IsLabelKey(NodeLabel(long + "a")); len(errs) > 0 || NodeLabel(long+"a") == NodeLabel(long+"b") {
		t.Errorf("label %s is ambiguous or invalid: %v", NodeLabel(long+"a"), errs)
	}
}

func TestLeaseIsExcludedFromBackupsOnce(t *testing.T) {
	excluded := WithoutBackup(sample())

	assert.Equal(t, "true", excluded.Labels["velero.io/exclude-from-backup"])
	assert.Same(t, excluded, WithoutBackup(excluded), "the operator writes every copy")
}

func TestLeaseWithAnInvalidNameIsReleased(t *testing.T) {
	sc := newScene(t)
	sc.newClaim("vm", "10.0.0.1/24")
	l := keptBy("vm")
	l.Name = "copy.01"
	sc.mem.put(l, true)

	assert.Equal(t, []Cause{CauseUnclaimed}, sc.sweep(sc))
}
