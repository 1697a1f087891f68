// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"testing"

	"github.com/weftnet/weft/internal/cni/plan"
)

func TestHotPlugTakesTheDeviceThatIsNotAttached(t *testing.T) {
	const resource = "example.com/vf"
	f := fixture{networks: "neta,other/netb", resources: map[string]string{"default/neta": resource, "other/netb": resource}}
	in := f.input(t)
	for _, at := range []plan.NADRef{{Namespace: "default", Name: "neta"}, {Namespace: "other", Name: "netb"}} {
		in.NADs[at] = f.lookUp(at)
	}
	in.Devices = map[string][]string{resource: {"0000:03:00.2", "0000:03:00.3"}}
	in.Attached = []plan.Attached{
		{Network: "defnet", IfName: "eth0"},
		{Network: "default/neta", IfName: "net1", Selected: true, DeviceID: "0000:03:00.2", ResourceName: resource},
	}
	out, err := plan.Make(in)
	if err != nil {
		t.Fatal(err)
	}
	if added := out.Plan.Attachments[2]; added.DeviceID != "0000:03:00.3" {
		t.Errorf("%s gets device %q, want 0000:03:00.3", added.Network, added.DeviceID)
	}
}
