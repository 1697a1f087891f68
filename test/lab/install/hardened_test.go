// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"testing"

	"github.com/weftnet/weft/test/manual"
)

// TestIPAMOperatorAdoptsClaimsOfLiveStatefulSets in ../api checks that the operator sends this update.
func TestOperatorMaySetOwnersUnderEnforcement(t *testing.T) {
	term := newTerminal(t, 0, "--enable-admission-plugins=OwnerReferencesPermissionEnforcement")
	term.run("CHART=deploy/helm/weft")
	term.runWithoutWait(inLab(manual.Command(t, "install.md", "helm install")) + " --set ipam.enabled=true")
	term.await("kubectl wait --for=condition=Established crd/ipamclaims.k8s.cni.cncf.io")
	term.apply("---\n{apiVersion: k8s.cni.cncf.io/v1alpha1, kind: IPAMClaim, metadata: {name: db-0.net1}, spec: {network: data, interface: net1}}")
	const setOwnerAs = `kubectl patch ipamclaim db-0.net1 --dry-run=client -o yaml --type=merge \
		-p '{"metadata":{"ownerReferences":[{"apiVersion":"apps/v1","kind":"StatefulSet","name":"db","uid":"1"}]}}' |
		kubectl replace -f - --validate=false --as=system:serviceaccount:kube-system:`
	term.wantOutput(setOwnerAs+"weft-agent 2>&1 || true", "cannot set an ownerRef")
	term.wantOutput(setOwnerAs+"weft-operator", "replaced")
}
