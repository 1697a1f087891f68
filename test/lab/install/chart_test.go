// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// releaseWithNulls is 0.5.0, whose manual made Helm store null values.
const releaseWithNulls = "18436ae3"

const (
	nadCRD           = "network-attachment-definitions.k8s.cni.cncf.io"
	nodeConfigCRD    = "ciliumnetworkdrivernodeconfigs.cilium.io"
	clusterConfigCRD = "ciliumnetworkdriverclusterconfigs.cilium.io"
	uninstall        = "helm uninstall weft -n kube-system"
)

// runWithoutWait runs a Helm command in a cluster without nodes, where no pod becomes ready.
func (term *terminal) runWithoutWait(script string) {
	term.t.Helper()
	term.run(strings.ReplaceAll(script, " --wait", ""))
}

// watchCRDs returns a function that checks that the CRDs have been neither written to nor deleted.
func (term *terminal) watchCRDs(names ...string) (wantUnchanged func()) {
	term.t.Helper()
	crds := "crd " + strings.Join(names, " ")
	term.await("kubectl wait --for=condition=Established " + crds)
	read := "kubectl get " + crds + " -o custom-columns=NAME:.metadata.name,VERSION:.metadata.resourceVersion"
	before := term.run(read)
	return func() {
		term.t.Helper()
		term.wantOutput(read, before)
	}
}

func TestForeignCRDsStayUnchanged(t *testing.T) {
	withEachHelm(t, 0, func(term *terminal) {
		t := term.t
		const policyCRD, claimCRD = "multi-networkpolicies.k8s.cni.cncf.io", "ipamclaims.k8s.cni.cncf.io"
		term.apply(lab.SchemalessCRD(nadCRD, "NetworkAttachmentDefinition", "v1", "Namespaced") +
			lab.SchemalessCRD(nodeConfigCRD, "CiliumNetworkDriverNodeConfig", "v2alpha1", "Cluster") +
			lab.SchemalessCRD(policyCRD, "MultiNetworkPolicy", "v1beta1", "Namespaced") +
			lab.SchemalessCRD(claimCRD, "IPAMClaim", "v1alpha1", "Namespaced"))
		wantForeignUnchanged := term.watchCRDs(nadCRD, nodeConfigCRD, policyCRD, claimCRD)
		term.run("CHART=deploy/helm/weft")
		term.runWithoutWait(inLab(manual.Command(t, "install.md", "helm install")))
		wantCreatedUnchanged := term.watchCRDs(clusterConfigCRD)
		term.runWithoutWait(inLab(manual.Command(t, "operations/upgrade.md", "helm upgrade")) + " --set " + allFeatures)
		term.run("helm rollback weft 1 -n kube-system")
		term.run(uninstall)
		term.runWithoutWait(inLab(manual.Command(t, "install.md", "helm install")))
		wantForeignUnchanged()
		wantCreatedUnchanged()

		wantNADsUnchanged := term.watchCRDs(nadCRD)
		term.run(inLab(manual.Command(t, "operations/upgrade.md", "helm show crds")))
		wantNADsUnchanged()
		term.wantOutput("kubectl get crd "+nodeConfigCRD+" -o yaml", "deviceManagerConfigs")
	})
}

func TestParentChartInstallsItsNADs(t *testing.T) {
	withEachHelm(t, 0, func(term *terminal) {
		term.write("lan.yaml", []byte(lan))
		term.write("Chart.yaml", []byte("{apiVersion: v2, name: networks, version: 1.0.0}"))
		term.run("mkdir -p ~/parent/{charts,templates}; cp -r deploy/helm/weft ~/parent/charts; cd; mv Chart.yaml parent; mv lan.yaml parent/templates")
		term.run("helm install weft ~/parent -n kube-system")
		term.run("kubectl get network-attachment-definitions lan -n kube-system")
		wantUnchanged := term.watchCRDs(nadCRD, nodeConfigCRD, clusterConfigCRD)
		term.run(uninstall)
		wantUnchanged()

		term.apply(lab.SchemalessCRD(nadCRD, "NetworkAttachmentDefinition", "v1", "Namespaced"))
		wantUnchanged = term.watchCRDs(nadCRD)
		install := "helm install weft ~/parent -n kube-system"
		if strings.HasPrefix(term.run("helm version --short"), "v4") {
			install += " --server-side=false"
		}
		term.run(install)
		wantUnchanged()
	})
}

// documentedUpgrades returns each "helm upgrade" of the manual that needs no values file.
func documentedUpgrades(t *testing.T) (all []string) {
	t.Helper()
	upgrade := regexp.MustCompile(`(?m)^ *helm upgrade weft "?\$CHART[^&]*`)
	for _, page := range manual.Pages(t) {
		for _, command := range page.Commands() {
			line := upgrade.FindString(command)
			if line == "" {
				continue
			}
			if strings.Contains(line, "ipam.enabled=false") { // the guide's text asks for this first
				all = append(all, strings.Replace(line, "ipam.enabled", "ipam.takeOverWhereabouts", 1))
			}
			if !strings.Contains(line, " -f ") {
				all = append(all, line)
			}
			if strings.Contains(line, "cni.enabled=false") { // the commands for policies and the taint need CNI
				all = append(all, "helm upgrade weft $CHART -n kube-system --reset-then-reuse-values --set agent.config.cni.enabled=true")
			}
		}
	}
	if len(all) == 0 {
		t.Fatal("found no helm upgrade in the manual")
	}
	return all
}

// The release starts as 0.5.0's migration and upgrade left it. Two rounds run each command after all others.
func TestNoDocumentedUpgradeBreaksALaterOne(t *testing.T) {
	withEachHelm(t, 0, func(term *terminal) {
		const upgrade = "helm upgrade weft $CHART -n kube-system --reset-then-reuse-values --set "
		const agent = "kubectl get daemonset weft-agent -n kube-system -o jsonpath='{..containers[0].image} {..spec.nodeSelector}'"
		const unpinned = `localhost/weft/weft:dev {"kubernetes.io/os":"linux"}`
		term.apply(lab.SchemalessCRD("podmonitors.monitoring.coreos.com", "PodMonitor", "v1", "Namespaced") +
			lab.SchemalessCRD("prometheusrules.monitoring.coreos.com", "PrometheusRule", "v1", "Namespaced"))
		term.run("git archive " + releaseWithNulls + " deploy/helm | tar -x -C ~; CHART=~/deploy/helm/weft")
		term.run("helm install weft $CHART -n kube-system --set-string agent.nodeSelector.weft=on")
		term.run(upgrade + "agent.nodeSelector.weft=null,image.tag=null,image.digest=null")
		term.wantOutput("helm get values weft -n kube-system", "tag: null")
		wantUnchanged := term.watchCRDs(nadCRD, nodeConfigCRD, clusterConfigCRD)

		term.run("CHART=deploy/helm/weft")
		term.run(upgrade + "agent.nodeSelector.weft=null") // a repeated step
		for _, line := range slices.Repeat(documentedUpgrades(term.t), 2) {
			term.runWithoutWait(line)
		}
		term.wantOutput(agent, unpinned)

		term.run(upgrade + "image.tag=0.4.0,image.digest=sha256:" + strings.Repeat("0", 64) + ",agent.nodeSelector.weft=on")
		term.runWithoutWait(inLab(manual.Command(t, "operations/upgrade.md", "image.tag=")))
		term.run(upgrade + "agent.nodeSelector=null")
		term.runWithoutWait(inLab(manual.Command(t, "install.md", "helm upgrade weft")))
		term.wantOutput(agent, unpinned)
		term.run(uninstall)
		wantUnchanged()
	})
}
