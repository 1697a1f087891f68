// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"testing"

	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

// A kustomization with another namespace moves the account and its binding, but leaves the policy as it is.
func TestPolicyHoldsInAnotherNamespace(t *testing.T) {
	const namespace = "moved-weft"
	r := newPolicyRig(t)
	r.kubectl("create", "namespace", namespace)
	r.kubectl("create", "serviceaccount", agentAccount, "--namespace="+namespace)
	r.kubectl("create", "clusterrolebinding", namespace, "--clusterrole=weft-agent-ipam", "--serviceaccount="+namespace+":"+agentAccount)
	t.Cleanup(func() { r.kubectl("delete", "clusterrolebinding/"+namespace, "namespace/"+namespace, "--wait=false") })
	config := rest.AnonymousClientConfig(lab.Cluster(t).Config())
	config.BearerToken = r.kubectl("create", "token", agentAccount, "--namespace="+namespace)
	moved := r.connect(config)
	eventually.NoError(t, "the policy to refuse a token without a node", func() error {
		_, err := moved.Create(t.Context(), r.object(policyNodeA))
		return deniedWith(err, "needs a token that is bound")
	})
}
