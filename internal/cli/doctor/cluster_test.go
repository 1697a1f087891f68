// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

func TestClusterCheckKnowsMultus(t *testing.T) {
	for _, c := range []struct {
		documents, findings []string
	}{
		{doctortest.Installation(t, "k3s addOns"), []string{"warn multus: DaemonSet kube-system/multus: "}},
		{doctortest.Installation(t, "addOns"), nil},
		{doctortest.Installation(t, "thick", "namespace: kube-system", "namespace: openshift-multus"), []string{"fault platform: OpenShift"}},
	} {
		report, err := Cluster(t.Context(), doctortest.ServeObjects(t, c.documents...))
		if err != nil {
			t.Fatal(err)
		}
		doctortest.Expect(t, report, c.findings...)
	}
}

func TestClusterWithoutAgents(t *testing.T) {
	withdrawing := strings.Replace(doctortest.AgentPod("", "", ""), "env: []", "command: [withdraw]", 1)
	for _, c := range []struct {
		documents, findings []string
	}{
		{doctortest.Installation(t, "weft"), []string{"fault install: no agent runs"}},
		{doctortest.Installation(t, "imported"), []string{"warn removal: has stopped whereabouts"}},
		{append(doctortest.Installation(t, "imported"), withdrawing), []string{"warn removal: has stopped whereabouts"}},
		{append(doctortest.Installation(t, "weft imported"), doctortest.AgentPod("", "", "")), nil},
	} {
		report, err := Cluster(t.Context(), doctortest.ServeObjects(t, c.documents...))
		if err != nil {
			t.Fatal(err)
		}
		doctortest.Expect(t, report, c.findings...)
	}
}

func TestCiliumAndMultusMatterOnlyWithCNI(t *testing.T) {
	for agentReport, findings := range map[string][]string{
		"":                   {"fault cilium: Cilium disables", "warn multus: Multus is installed"},
		`"cniDisabled":true`: nil,
	} {
		report, err := Cluster(t.Context(), doctortest.ServeObjects(t, append(doctortest.Installation(t, "k3s"),
			doctortest.AgentPod("", "", agentReport),
			"{kind: DaemonSet, metadata: {name: cilium, namespace: kube-system}}",
			"{kind: ConfigMap, metadata: {name: cilium-config, namespace: kube-system}, data: {cni-exclusive: 'true'}}")...))
		if err != nil {
			t.Fatal(err)
		}
		doctortest.Expect(t, report, findings...)
	}
}
