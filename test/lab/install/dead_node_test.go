// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

const allFeatures = "dhcpDaemon.enabled=true,ipam.enabled=true,networkDriver.enabled=true,operator.webhook.pods=true," +
	"placement.enabled=true,policy.enabled=true,referencePlugins.enabled=true,services.enabled=true,startupTaint.enabled=true," +
	"upkeep.enabled=true,vmi.mode=report"

const denyOthers = `apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: deny, annotations: {k8s.v1.cni.cncf.io/policy-for: lan}}
spec: {podSelector: {matchLabels: {app: other}}, policyTypes: [Ingress]}
`

// Helm deletes a feature's RBAC rules and webhooks at once, while a dead node keeps the old agents running.
func TestPodsStartWhileADeadNodeStallsTurningFeaturesOff(t *testing.T) {
	term := newTerminal(t, 2)
	cp := term.cp
	check(t, cp.LoadWeft(t.Context()))
	term.run("CHART=deploy/helm/weft")
	term.run(inLab(manual.Command(t, "install.md", "helm install")) + " --set " + allFeatures)
	term.run(awaitRollout)
	term.apply(lan + "---\n" + denyOthers)
	const onNode = agentPods + " --field-selector spec.nodeName="
	agent := strings.TrimSpace(term.run("kubectl get " + onNode + "n1 -o name"))

	check(t, cp.Nodes()[1].End(t.Context(), lab.Kubelet, syscall.SIGKILL))
	term.run("kubectl wait " + onNode + "n2 --for=condition=Ready=false --timeout=4m")
	term.run(inLab(manual.Command(t, "install.md", "hotPlug=false")) + "," + strings.NewReplacer("true", "false", "report", "disabled").Replace(allFeatures))

	// An open watch keeps its permission, until it is renewed after five to ten minutes.
	check(t, cp.End(t.Context(), lab.APIServer, syscall.SIGKILL))
	check(t, cp.Start(lab.APIServer))
	check(t, cp.Ready(t.Context()))
	for _, resource := range []string{"addressleases", "ciliumnetworkdrivernodeconfigs"} {
		term.await("kubectl logs -n kube-system " + agent + " | grep -i '" + resource + ".*forbidden'")
	}

	term.startPod("plain", "n1", "")
	term.startPod("client", "n1", "10.9.0.1")
	term.startPod("server", "n1", "10.9.0.2")
	term.connect("client", "server", "10.9.0.2")()
	term.wantOutput("kubectl get "+onNode+"n1 -o name", agent) // the rollout is still stalled
}
