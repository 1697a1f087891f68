// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"strings"
	"testing"
)

// launcher returns a pod of one VMI on the network "pool". labels are JSON members.
func (r *rig) launcher(name, labels string) string {
	const owner = `"ownerReferences":[{"apiVersion":"kubevirt.io/v1","kind":"VirtualMachineInstance","name":"vm","uid":"vmi","controller":true}],`
	return strings.Replace(r.pod(name, "pool"), `"metadata":{`, `"metadata":{`+owner+`"labels":{`+labels+`},`, 1)
}

func TestVMThatRanBeforeUpgradeKeepsItsAddress(t *testing.T) {
	const labels = `"kubevirt.io":"virt-launcher","kubevirt.io/created-by":"vmi"`
	r := newIPAMRig(t, "weft-ipam")
	r.server.Apply(r.launcher("a", "")) // so the record and the lease are those of an ordinary pod, as under 0.2.0
	r.startReady()
	r.add("a", "pool")
	r.stop()

	r.server.Apply(r.launcher("a", labels))
	r.server.Apply(r.launcher("b", labels+`,"kubevirt.io/migrationJobUID":"job"`))
	r.startReady()
	r.await("the lease is shared", func() bool {
		return strings.Contains(r.json(r.server.Object("addressleases", "", leaseName(lowAddress))), "weftnet.github.io/shared")
	})
	r.add("b", "pool")
	r.del("a")
	r.awaitHolder(lowAddress, "b")
	r.awaitMetric("weft_ipam_leases 1")
}

func TestTargetThatCannotBeSilencedGetsEvent(t *testing.T) {
	r := newIPAMRig(t, "weft-ipam")
	r.server.Apply(r.launcher("a", `"kubevirt.io/migrationJobUID":"job"`))
	r.netns = os.DevNull // so nftables fails
	r.startReady()
	r.add("a", "pool")
	r.awaitEvent("Warning QuestionableNetworks network default/pool, interface net1: this migration's target pod may interrupt")
}

func TestTargetWithAnotherAddressGetsEvent(t *testing.T) {
	const source, target = `"kubevirt.io":"virt-launcher","kubevirt.io/created-by":"vmi"`, `,"kubevirt.io/migrationJobUID":"job"`
	r := newIPAMRig(t, "weft-ipam")
	r.server.Apply(r.nad("second", map[string]any{"cniVersion": "1.0.0", "type": "addressed", "ipam": map[string]any{"type": "weft-ipam", "range": "10.8.0.0/29"}}))
	on := func(networks, pod string) string { return strings.Replace(pod, `"pool"`, `"`+networks+`"`, 1) }
	r.server.Apply(r.launcher("a", source))
	r.server.Apply(on("pool,second", r.launcher("plugged", source+target)))
	r.server.Apply(on("second", r.launcher("moved", source+target)))
	r.server.Apply(strings.ReplaceAll(r.launcher("receiver", source+target), `"vmi"`, `"another"`))
	r.startReady()
	r.add("a", "pool")
	r.add("plugged", "pool,second")
	r.add("moved", "second")
	r.awaitEvent("Warning VMAddressNotKept network default/second, interface net1: the migrating VM does not keep its address: this pod got 10.8.0.2, and the guest uses " + lowAddress)
	r.add("receiver", "pool")
	r.awaitEvent("this pod got " + highAddress + ", and no other pod of its VMI runs in this namespace")
	warned := 0
	for _, e := range r.server.Events("default") {
		if e.Reason == "VMAddressNotKept" {
			warned++
		}
	}
	if warned != 2 {
		t.Errorf("got %d warnings, want none for the source or for the target with an added interface", warned)
	}
}
