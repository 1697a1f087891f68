// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plan_test

import (
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/plan"
)

// onLinks plans a pod on a node with the links eno1 and ens1f0.
func onLinks(t *testing.T, config, annotation string, attached ...plan.Attached) (plan.Output, error) {
	t.Helper()
	in := (&fixture{networks: "lan"}).input(t)
	in.NADs[plan.NADRef{Namespace: "default", Name: "lan"}] = plan.NewNAD(config, map[string]string{hostlink.Annotation: annotation})
	in.Attached = attached
	out, err := plan.Make(in)
	if len(out.NeedFiles) == 0 {
		return out, err
	}
	in.Files[plan.NeedLinks] = plan.File{Found: true, Data: []byte(`[{"name":"eno1"},{"name":"ens1f0"}]`)}
	return plan.Make(in)
}

func TestHostLinkReplacesMasterOrBridge(t *testing.T) {
	for config, want := range map[string]string{
		`{"type":"macvlan"}`:                                `{"type":"macvlan","master":"ens1f0"}`,
		`{"type":"ipvlan","Master":"eth1"}`:                 `{"type":"ipvlan","master":"ens1f0"}`,
		`{"plugins":[{"type":"bridge"},{"type":"tuning"}]}`: `{"type":"bridge","bridge":"ens1f0"}`,
		`{"type":"ovs","bridge":"br1"}`:                     `{"type":"ovs","bridge":"ens1f0"}`,
	} {
		out, err := onLinks(t, config, "eth1, ens*")
		if err != nil {
			t.Fatalf("plan with %s: %v", config, err)
		}
		sameJSON(t, config, out.Plan.Attachments[1].Conf.Plugins[0].Conf, want)
	}
}

func TestHostLinkErrorsNameTheNetworkAndTheLinks(t *testing.T) {
	for _, c := range [][3]string{
		{`{"type":"macvlan"}`, "eth1", "no link of the node, which has eno1, ens1f0"},
		{`{"type":"macvlan"}`, "en*", "several links of the node: eno1, ens1f0"},
		{`{"type":"macvlan"}`, "en[", "is not a link name"},
		{`{"type":"ptp"}`, "eno1", "no plugin of the network takes a master or a bridge"},
	} {
		_, err := onLinks(t, c[0], c[1])
		wantError(t, err, cnierr.Config, "NetworkAttachmentDefinition default/lan", hostlink.Annotation, c[2])
	}
}

func TestMissingHostLinkDoesNotBlockARunningPodsOtherChanges(t *testing.T) {
	_, err := onLinks(t, `{"type":"macvlan"}`, "eth1", plan.Attached{Network: "defnet", IfName: "eth0"}, plan.Attached{Network: "default/lan", IfName: "net1", Selected: true})
	if err != nil {
		t.Errorf("got %v, want a plan", err)
	}
}
