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
