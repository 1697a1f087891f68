// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// TestHelmRemoval runs the Helm commands of the pages on installation, upgrade and removal.
func TestHelmRemoval(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.bridgeNAD("bridge", "helm1", "10.92.0.0/24")
	helm := func(command string, more ...string) {
		t.Helper()
		if _, err := r.cp.Helm(t.Context(), append(manual.Args(command), more...)...); err != nil {
			t.Fatal(err)
		}
	}
	r.withoutManifests()
	defer r.reinstall()
	r.shell("rm /opt/cni/bin/vrf")
	helm(manual.Command(t, "install.md", "helm install"), "--set=referencePlugins.enabled=true") // as the page advises for nodes that lack plugins
	has(t, r.shell("CNI_COMMAND=VERSION /opt/cni/bin/vrf"), "supportedVersions")
	helm(manual.Command(t, "operations/upgrade.md", "helm upgrade"))
	helm(manual.Command(t, "install.md", "helm test"))
	r.step("the missing plugin is installed and helm test passes")

	r.create("plain", "")
	r.create("attached", "bridge")
	attached := r.running("plain", "attached")
	links := r.links(attached)
	helm(manual.Command(t, "operations/remove.md", "helm upgrade")) // withdraws Weft
	r.wait("the log to name the attached pod", func() error {
		out, err := r.cp.Kubectl(t.Context(), "", manual.Args(manual.Command(t, "operations/remove.md", "kubectl -n kube-system logs"))...)
		if err == nil && !strings.Contains(out, "waiting for pod "+r.ns+"/attached") {
			err = fmt.Errorf("log: %s", out)
		}
		return err
	})
	r.create("later", "bridge")
	later := r.running("later")
	r.hasNetworks(later, 0)
	r.undisturbed(attached, links)
	if pod, err := r.agentPod(); err != nil || pod.Status.ContainerStatuses[0].Ready {
		t.Errorf("the node must not be ready for removal while a pod is attached: %v", err)
	}
	r.step("withdrawn")

	r.remove("attached")
	r.wait("the deleted pod's address to be released", func() error { return r.leftovers(r.get("plain"), later) })
	reader := &manualRig{rig: r, sh: lab.NewShell(t, r.ns)}
	reader.run(manual.Command(t, "operations/remove.md", "kubectl -n kube-system rollout"))
	reader.agentsGone()
	// The running pod's record stays, because stopping looks the same as cancelling the removal.
	uid := string(r.get("plain").UID)
	r.shell("rm $(grep -l " + uid + " /var/lib/weft/attachments/*) && rmdir /var/lib/weft/attachments")
	r.remove("plain", "later")
	r.wait("the other pods' addresses to be released", func() error { return r.leftovers() })
	if left := r.shell("ls -A " + confDir + "; ls -A /var/lib/weft"); strings.Contains(left, "weft") || strings.Contains(left, "attachments") {
		t.Errorf("files remain on the node:\n%s", left)
	}
}

// doctor names a node that a selector excluded after the installation, and the page's command reaches it.
func TestRemovalFromExcludedNode(t *testing.T) {
	needs(t, twoNodes)
	r := newChartRig(t)
	excluded := r.at(r.cp.Nodes()[1])
	r.run(manual.Command(t, "install.md", "helm install"))
	excluded.agentReady()
	r.helm("upgrade", "--reset-then-reuse-values", `--set=agent.nodeSelector.kubernetes\.io/hostname=`+r.node.Name)
	r.withdraw()
	r.prints("weft doctor --cluster", "warn … the removal does not reach "+excluded.node.Name+", …")
	has(t, excluded.file(publishedConf), "weft-cni")
	r.run(manual.Command(t, "operations/remove.md", "agent.nodeSelector=null"))
	r.finishRemoval()
}
