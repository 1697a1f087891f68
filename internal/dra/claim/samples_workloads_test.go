// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"os"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel"
)

// Release 0.2.0 wrote testdata/workloads/v1 for a whole NIC with every link flag changed, and for a
// VF with an 802.1ad VLAN that it bound to vfio-pci. Never regenerate it.
func TestReleaseWorkloadsFromVersion1(t *testing.T) {
	for sample, c := range map[string]struct{ device, parameters string }{
		"host-nic": {"nic-eth1", linkParameters},
		"vfio-pci": {deviceName(0), vfioParameters},
	} {
		t.Run(sample, func(t *testing.T) {
			m := equippedHost(t)
			m.ChangeLink(host(), "eth1", func(l *kernel.Link) {
				l.Flags = kernel.LinkFlags{Promisc: true, AllMulti: true, NoARP: true, NoMulticast: true}
			})
			w, ns := newTestNode(t, m), m.AddNamespace("/run/netns/s1")
			before, claim := m.Snapshot(), w.claim(c.device, c.parameters)
			// This brings the host into the recorded state. Only the sample then says how to restore it.
			w.mustPrepare(t, claim)
			must(t, w.attach(t, ns))
			if sample == "host-nic" {
				m.ChangeLink(ns, "net1", func(l *kernel.Link) { l.Flags = kernel.LinkFlags{} })
			}
			w.dir = t.TempDir()
			must(t, os.CopyFS(w.dir, os.DirFS("testdata/workloads/v1/"+sample)))
			w.start(t)
			must(t, w.unprepare(t, claim))
			expect(t, "host", before, m.Snapshot())
		})
	}
}
