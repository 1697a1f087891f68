// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
	resourceapi "k8s.io/api/resource/v1"

	"github.com/weftnet/weft/internal/host/kernel"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The first release wrote testdata/state/v1 for a VF that had VLAN 77 and for a dummy link.
// Every version must be able to release both from the records or the status. Never regenerate it.
func TestReleaseFromVersion1(t *testing.T) {
	for source, want := range map[string]kernel.VF{"records": {VLAN: 77, QoS: 3}, "status": {}} {
		t.Run(source, func(t *testing.T) {
			m := newHost(t)
			must(t, m.SetVF(pf, 0, kernel.VFChange{VLAN: &want.VLAN, QoS: &want.QoS}))
			before := m.Snapshot()
			must(t, m.SetVF(pf, 0, kernel.VFChange{VLAN: new(1001), QoS: new(0)}))
			m.ChangeLink(host(), "ens1f0v0", func(l *kernel.Link) { l.Name = "sriov0" })

			tn := &testNode{rig: &rig{dir: t.TempDir(), boot: "boot-1", api: newCluster()}, kernel: m}
			vf := vfClaim()
			link := dummyClaim("c2", "p1", "1")
			if source == "records" {
				must(t, os.CopyFS(tn.dir, os.DirFS("testdata/state/v1")))
				m.AddLink(host(), kernel.Link{Name: "dummy1", Kind: "dummy", AltNames: []string{"weft-e1bf8472-dummy"}})
			} else {
				data, err := os.ReadFile("testdata/state/v1/status.json")
				must(t, err)
				var entries []resourceapi.AllocatedDeviceStatus
				must(t, json.Unmarshal(data, &entries))
				vf.Status.Devices = entries[:1]
				link.Status.Devices = entries[1:]
				mac, err := net.ParseMAC("5e:45:51:19:2a:52")
				must(t, err)
				m.AddLink(host(), kernel.Link{Name: "dummy1", Kind: "dummy", MAC: mac})
			}
			tn.api.add(vf, link)

			tn.start(t)
			if rows := tn.rows.OfPod("uid-p1"); len(rows) != 2 {
				t.Fatalf("recovered %v, want two devices", rows)
			}

			must(t, errors.Join(tn.unprepare(t, vf), tn.unprepare(t, link)))
			if diff := cmp.Diff(before, m.Snapshot()); diff != "" {
				t.Errorf("host (-want +got):\n%s", diff)
			}
		})
	}
}
