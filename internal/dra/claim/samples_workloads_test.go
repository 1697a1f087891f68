// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/internal/host/statedir"
)

// Release 0.2.0 wrote testdata/workloads/v1 for a whole NIC with every link flag changed, and for a
// VF with an 802.1ad VLAN that it bound to vfio-pci. Release 0.3.0 added host-nic-tuning and
// vf-settings, and 0.7.0 added checked-mac, whose PF got a MAC that the claim does not name. Never regenerate them.
func TestReleaseWorkloadsFromVersion1(t *testing.T) {
	for sample, c := range map[string]struct{ device, parameters string }{
		"host-nic":        {"nic-eth1", linkParameters},
		"vfio-pci":        {deviceName(0), vfioParameters},
		"host-nic-tuning": {"nic-eth1", linkParameters},
		"vf-settings":     {deviceName(0), vfSettings},
		"checked-mac":     {deviceName(0), `{"spoofchk":"on"}`},
	} {
		t.Run(sample, func(t *testing.T) {
			m := equippedHost(t)
			if sample == "host-nic" {
				m.ChangeLink(host(), "eth1", func(l *kernel.Link) {
					l.Flags = kernel.LinkFlags{Promisc: true, AllMulti: true, NoARP: true, NoMulticast: true}
				})
			}
			if sample == "checked-mac" {
				m.ChangeFunction(pf, func(f *pci.Function) { f.Driver = "mlx5_core" })
			}
			tn := newTestNode(t, m)
			ns := m.AddNamespace("/run/netns/s1")
			before := m.Snapshot()
			claim := tn.claim(c.device, c.parameters)

			// This brings the host into the recorded state. Only the sample then says how to restore it.
			tn.mustPrepare(t, claim)
			must(t, tn.attach(t, ns))
			if sample == "host-nic" {
				m.ChangeLink(ns, "net1", func(l *kernel.Link) { l.Flags = kernel.LinkFlags{} })
			}

			tn.dir = t.TempDir()
			must(t, os.CopyFS(tn.dir, os.DirFS("testdata/workloads/v1/"+sample)))
			recordInThisBoot(t, filepath.Join(tn.dir, statedir.Handovers))
			tn.start(t)

			must(t, tn.unprepare(t, claim))
			expect(t, "host", before, m.Snapshot())
		})
	}
}

// recordInThisBoot replaces the boot ID of the hand-over records in dir with the current one. A
// record from another boot has no links to return.
func recordInThisBoot(t *testing.T, dir string) {
	t.Helper()
	records, err := journal.Open(dir, statedir.Handovers)
	must(t, err)
	keys, err := records.Keys()
	must(t, err)
	for _, key := range keys {
		state, err := records.Read(key)
		must(t, err)
		must(t, os.Remove(records.Path(key)))
		rec, err := records.Acquire(t.Context(), key)
		must(t, err)
		state.Intents[0].Boot = journal.BootID()
		must(t, rec.Begin(state.Intents[0]))
		for _, phase := range state.Phases {
			must(t, rec.Append(phase))
		}
		must(t, rec.Close())
	}
	must(t, records.Close())
}
