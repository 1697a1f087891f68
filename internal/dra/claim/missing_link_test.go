// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// Without a hand-over record, a VF still in a pod must not be released: it would lose its VLAN while
// in use, be advertised while unavailable, and return under its pod name.
func TestUnprepareWithLinkInPod(t *testing.T) {
	for name, lose := range map[string]func(*testing.T, *testNode, string){
		"the record cannot be read": func(t *testing.T, _ *testNode, path string) {
			t.Helper()
			if err := os.WriteFile(path, []byte("nonsense\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		},
		"and the sandbox has ended": func(t *testing.T, tn *testNode, path string) {
			t.Helper()
			if err := os.WriteFile(path, []byte("nonsense\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := tn.handover.Detach(t.Context(), "s1"); err != nil {
				t.Fatal(err)
			}
		},
		"no link": func(t *testing.T, _ *testNode, path string) {
			t.Helper()
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
		},
	} {
		bubble(t, name, func(t *testing.T) {
			t.Helper()
			tn := newTestNode(t, newHost(t))
			before := tn.kernel.Snapshot()
			claim, ns := tn.given(t)
			lose(t, tn, filepath.Join(tn.dir, "handovers", "s1.jsonl"))

			if err := tn.unprepare(t, claim); err == nil {
				t.Error("Unprepare succeeded while the link is in the pod")
			}
			if vf, err := tn.kernel.VF(pf, 0); err != nil || vf.VLAN != 1001 {
				t.Errorf("the pod's VF is in VLAN %d, %v", vf.VLAN, err)
			}
			if rows := tn.rows.OfClaim(claim.UID); len(rows) != 1 {
				t.Errorf("rows are %v", rows)
			}

			// The kernel returns the link asynchronously, under its pod name.
			ended := make(chan struct{})
			go func() {
				defer close(ended)
				time.Sleep(50 * time.Millisecond)
				tn.kernel.DestroyNamespace(ns.Path)
			}()
			if err := tn.unprepare(t, claim); err != nil {
				t.Error(err)
			}
			<-ended

			if link, err := tn.kernel.LinkOf(host(), kerneltest.VFAddr(pf, 0)); err != nil || link.Name != "ens1f0v0" {
				t.Errorf("host link is %s, %v", link.Name, err)
			}
			tn.expectClean(t)
			if err := os.Remove(filepath.Join(tn.dir, "handovers", "s1.jsonl")); err != nil && !os.IsNotExist(err) {
				t.Error(err)
			}
			if d := cmp.Diff(before, tn.kernel.Snapshot()); d != "" {
				t.Errorf("the host (-before +after):\n%s", d)
			}
		})
	}
}

// bubble runs a subtest on synctest's fake clock.
func bubble(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, f) })
}
