// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

func checkObjects(t *testing.T, objects ...string) *Report {
	t.Helper()
	report, err := Cluster(t.Context(), doctortest.ServeObjects(t, append(objects, doctortest.ReadyNode)...))
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func TestWhatBlocksADrainARolloutOrAPod(t *testing.T) {
	const (
		operator = `{kind: Deployment, metadata: {name: weft-operator, namespace: kube-system}, status: {readyReplicas: 2}}`
		budget   = `{kind: PodDisruptionBudget, metadata: {name: weft-operator, namespace: kube-system}, status: {desiredHealthy: 1}}`
		fargate  = `{kind: Node, metadata: {name: v1, labels: {eks.amazonaws.com/compute-type: fargate}}}`
		virtual  = `{kind: Node, metadata: {name: v1, labels: {type: virtual-kubelet}}}`
		waiting  = `{kind: Pod, metadata: {name: b, namespace: kube-system, labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: agent}},
  spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchFields: [{values: [v1]}]}]}}}}}`
		placement = `{kind: MutatingWebhookConfiguration, metadata: {name: weft-operator}}`
		nad       = `{kind: NetworkAttachmentDefinition, metadata: {name: data, namespace: default, annotations: {weftnet.github.io/host-link: eth1}},
  spec: {config: '{"cniVersion": "1.0.0", "type": "macvlan", "ipam": {}}'}}`
		stalls = "warn nodes: no agent can run on v1"
	)
	agent := doctortest.AgentPod("", "", `"links": {"eth1": "eth1"}`)
	second := strings.NewReplacer("n1", "n2", "name: agent", "name: agent2").Replace
	for name, c := range map[string]struct{ objects, want []string }{
		"the budget binds on one node":           {[]string{agent, operator, budget}, []string{"warn operator: only node from being drained"}},
		"it binds on two nodes":                  {[]string{agent, operator, budget, second(agent), second(doctortest.ReadyNode)}, nil},
		"it does not bind":                       {[]string{agent, operator, strings.Replace(budget, "Healthy: 1", "Healthy: 0", 1)}, nil},
		"an agent waits for Fargate":             {[]string{agent, fargate, waiting}, []string{stalls}},
		"Fargate is excluded":                    {[]string{agent, fargate}, nil},
		"a virtual node before the installation": {[]string{virtual}, []string{stalls}},
		"a link lacks its label":                 {[]string{agent, nad, placement}, []string{"warn host links: label is missing on n1"}},
		"no label is needed without placement":   {[]string{agent, nad}, nil},
	} {
		t.Run(name, func(t *testing.T) { doctortest.Expect(t, checkObjects(t, c.objects...), c.want...) })
	}
}

func TestRefusedWritesAreQuoted(t *testing.T) {
	agent := doctortest.AgentPod("", "", "")
	event := func(namespace string, age time.Duration) string {
		return fmt.Sprintf(`{kind: Event, metadata: {name: e, namespace: %s, creationTimestamp: %q}, reason: WriteRefused, message: no owner,
  involvedObject: {kind: Deployment, name: weft-operator}}`, namespace, time.Now().Add(-age).Format(time.RFC3339))
	}
	for name, c := range map[string]struct{ objects, want []string }{
		"by an agent":         {[]string{doctortest.AgentPod("", "", `"refused": ["no owner"]`)}, []string{"warn nodes: node n1: no owner"}},
		"by the operator":     {[]string{agent, event("kube-system", time.Minute)}, []string{"warn operator: no owner"}},
		"long ago":            {[]string{agent, event("kube-system", time.Hour)}, nil},
		"in a tenant's event": {[]string{agent, event("tenant", time.Minute)}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			report := checkObjects(t, c.objects...)

			doctortest.Expect(t, report, c.want...)
			if got, want := strings.Contains(fmt.Sprint(report.Checks), "healthy"), c.want == nil; got != want {
				t.Errorf("doctor says healthy: %t, want %t", got, want)
			}
		})
	}
}
