// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"net/netip"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/test/lab/audit"
)

// deniedPort is below the ports on which the auditor's connections listen.
const deniedPort = 7001

// chaosPolicy is a policy for all pods. Every version allows the auditor's connections and denies deniedPort.
type chaosPolicy struct {
	inForce bool
	denials audit.Denials
}

// startPolicy creates the policy once the agents can enforce it. Connections are open by then.
func (c *chaos) startPolicy() {
	if c.old || c.policy.inForce {
		return
	}
	if c.checkDenials(c.sandboxes()) == nil {
		c.t.Fatal("no packet reaches the port before the policy exists")
	}
	c.applyPolicy()
	c.wait("the policy to be in force", func() error { return c.checkDenials(c.sandboxes()) })
	c.policy = chaosPolicy{inForce: true}
	c.t.Cleanup(func() { c.t.Logf("%d denied packets were sent", c.policy.denials.Sent) })
}

func (c *chaos) checkDenials(sandboxes []audit.Sandbox) error {
	var subnets []netip.Prefix
	for _, n := range c.networks {
		subnets = append(subnets, n.Subnets...)
	}
	return c.policy.denials.Check(sandboxes, subnets, deniedPort)
}

// auditDenials fails the test at once if a denied packet arrives.
func (c *chaos) auditDenials(sandboxes []audit.Sandbox) {
	if c.t.Helper(); c.policy.inForce {
		c.must(c.checkDenials(sandboxes))
	}
}

// editPolicy rewrites the policy several times during a change.
func (c *chaos) editPolicy() {
	if c.beginChange(); !c.policy.inForce {
		return
	}
	c.note("edit the policy")
	for range 5 {
		c.applyPolicy()
		for range 10 {
			c.auditDenials(c.sandboxes())
		}
	}
}

func (c *chaos) applyPolicy() {
	peers := pick(c,
		"[{podSelector: {}}]",
		"[{podSelector: {matchExpressions: [{key: app, operator: Exists}]}}]",
		"[{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: "+c.ns+"}}}]",
		"[{ipBlock: {cidr: 10.0.0.0/8, except: [10.99.0.0/16]}}, {ipBlock: {cidr: 'fd00::/16'}}]")
	ports := fmt.Sprintf("[{port: 32768, endPort: 60999}, {protocol: UDP, port: %d}]", deniedPort+1+c.random.IntN(100))
	egress := pick(c, "[]", "[{}]", fmt.Sprintf("[{to: %s}]", peers))
	body := fmt.Sprintf(`
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: all, annotations: {k8s.v1.cni.cncf.io/policy-for: "storage, backend, extra, legacy, twin, renamed"}}
spec: {podSelector: {}, ingress: [{from: %s, ports: %s}], egress: %s}`, peers, ports, egress)
	c.must(c.kube.RESTClient().Patch(types.ApplyPatchType).AbsPath("/apis/k8s.cni.cncf.io/v1beta1/namespaces", c.ns, "multi-networkpolicies/all").
		Param("fieldManager", "chaos").Body([]byte(body)).Do(c.t.Context()).Error())
}
