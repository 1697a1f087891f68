// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"slices"
	"strings"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
)

// stepsPerOutage gives a run of 60 operations each kind of outage.
const stepsPerOutage = 4

// nodeOutages spare the first node, which has the pods with host-local.
func nodeOutages() []chaosOperation {
	return []chaosOperation{
		{1, func(c *chaos) { c.reboot() }},
		{1, func(c *chaos) { c.reboot(stateDir) }},
		{1, (*chaos).drain},
	}
}

// reboot restarts a node without a drain. The StatefulSet has a pod there, which is also on the network with sbr.
func (c *chaos) reboot(lost ...string) {
	n := pick(c, c.cp.Nodes()[1:]...)
	c.note("move db-0 to %s, and reboot that node, which loses %s", n.Name, lost)
	c.moveStickyPod(n)

	c.traffic.Forget(n.Name, "primary")
	for _, network := range c.networks {
		c.traffic.Forget(n.Name, network.Name)
	}
	for _, pod := range c.objects().Pods {
		if pod.Spec.NodeName == n.Name {
			c.history.Restart(pod.UID)
		}
	}
	c.must(n.Reboot(c.t.Context(), lost...))
	c.audit()

	c.at(n).awaitOnlyRecordsOfThisBoot()
	c.awaitQuietDoctor("NetworkAttachmentDefinition") // lint rightly warns about host-local
}

func (c *chaos) moveStickyPod(to *lab.Node) {
	if c.get("db-0").Spec.NodeName != to.Name {
		others := slices.DeleteFunc(c.cp.Nodes(), func(n *lab.Node) bool { return n == to })
		c.cordon(others, true)
		c.kubectl("delete", "pod", "db-0")
		c.audit()
		c.cordon(others, false)
	}

	if networks := audit.Requested(c.get("db-0")); !slices.Contains(networks, "extra") {
		c.setNetworks("db-0", strings.Join(append(networks, "extra"), ","))
		c.audit()
	}
}

func (c *chaos) drain() {
	n := pick(c, c.cp.Nodes()[1:]...)
	c.note("drain %s", n.Name)
	c.meanwhile("the drain", func() error {
		_, err := c.cp.Kubectl(c.t.Context(), "", "drain", n.Name, "--ignore-daemonsets", "--timeout=3m")
		return err
	})
	c.audit()
	c.kubectl("uncordon", n.Name)
}
