// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// A managed API server has no kube-proxy, and dials a webhook's endpoint. Behind a firewall, the operator needs
// another port. Without a route to pods, it needs the host's network.
func TestManagedControlPlane(t *testing.T) {
	needs(t, muchTime)
	base := newRig(t)
	r := &manualRig{rig: base, sh: lab.NewShell(t, base.ns)}
	r.withoutManifests()
	r.uninstallAtEnd()
	succeeds(t, r.cp.SetFlag(t.Context(), lab.APIServer, "--enable-aggregator-routing", "true"))
	t.Cleanup(func() { succeeds(t, r.cp.SetFlag(r.ctx(), lab.APIServer, "--enable-aggregator-routing", "false")) })
	// Pods still reach the API server, from their node's address.
	r.shell(`nft 'table ip managed { chain out { type nat hook postrouting priority srcnat; ip saddr ` + r.node.Subnet + ` oifname mgmt masquerade; }; }'`)
	defer r.shell("nft delete table ip managed")
	r.run(installChart + `operator.enabled=true,operator.replicas=1,'operator.nodeSelector.kubernetes\.io/hostname'=` + r.node.Name)
	r.webhookWorks()

	const upgrade = "helm upgrade weft $CHART -n kube-system --reset-then-reuse-values --wait --set "
	has(t, manual.Prose(t, "platforms/clouds.md", "Install"), "`--set operator.webhook.port=10250`", "`--set operator.hostNetwork=true`")
	r.shell(`nft 'table ip managed { chain firewall { type filter hook forward priority 0; iifname mgmt ct state new tcp dport != {443, 10250} drop; }; }'`)
	r.run("kubectl -n kube-system delete pods -l app.kubernetes.io/component=operator") // ends the API server's open connection
	r.webhookIsUnreachable()
	r.run(upgrade + "operator.webhook.port=10250")
	r.webhookWorks()

	route := " " + r.node.Subnet + " via " + r.node.Address + " onlink dev mgmt0"
	succeeds(t, r.cp.Script(t.Context(), "ip route delete"+route))
	t.Cleanup(func() { succeeds(t, r.cp.Script(r.ctx(), "ip route add"+route)) })
	r.webhookIsUnreachable()
	r.run(upgrade + "operator.webhook.port=9443,operator.hostNetwork=true")
	r.webhookWorks()
	r.run("kubectl -n kube-system rollout restart deployment/weft-operator")
	r.webhookWorks()
	has(t, r.shell("busybox wget -Y off -qO- http://127.0.0.1:9480/metrics"), "weft_operator")
}

const awaitOperator = "kubectl -n kube-system rollout status deployment/weft-operator"

// createBrokenNAD returns the manual's test of the webhook.
func (r *rig) createBrokenNAD() string {
	return manual.Code(r.t, "operations/running.md", "--dry-run=server")
}

func (r *manualRig) webhookWorks() {
	r.t.Helper()
	r.run(awaitOperator)
	r.prints(r.createBrokenNAD(), "… denied the request …")
	r.wait("doctor to say nothing about the webhook", func() error {
		out, err := r.attempt("weft doctor --cluster")
		if strings.Contains(out, "webhook") {
			return errors.New(out)
		}
		return err
	})
}

func (r *manualRig) webhookIsUnreachable() {
	r.t.Helper()
	r.run(awaitOperator)
	r.prints("weft doctor --cluster", "warn … the API server did not reach the webhook …")
	r.run(r.createBrokenNAD())
}
