// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestHelmRemoval installs a missing plugin, runs helm test, and follows "Remove" in docs/install.md.
func TestHelmRemoval(t *testing.T) {
	r := newRig(t)
	r.bridgeNAD("bridge", "helm1", "10.92.0.0/24")
	helm := func(args ...string) {
		t.Helper()
		if _, err := r.cp.Helm(t.Context(), append(args, "--namespace="+agentNamespace)...); err != nil {
			t.Fatal(err)
		}
	}
	r.withoutManifests()
	defer r.reinstall()
	r.shell("rm /opt/cni/bin/vrf")
	r.helm("install", "--set=referencePlugins.enabled=true")
	has(t, r.shell("CNI_COMMAND=VERSION /opt/cni/bin/vrf"), "supportedVersions")
	helm("test", "weft")
	r.step("the missing plugin is installed and helm test passes")

	r.create("plain", "")
	r.create("attached", "bridge")
	attached := r.running("plain", "attached")
	links := r.links(attached)
	helm("upgrade", "weft", "deploy/helm/weft", "--reuse-values", "--set=uninstall.enabled=true")
	r.wait("the log to name the attached pod", func() error {
		out, err := r.cp.Kubectl(t.Context(), "", "logs", "--namespace="+agentNamespace, "--selector="+agentSelector, "--tail=-1")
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
	if _, err := r.cp.Kubectl(t.Context(), "", "rollout", "status", "--namespace="+agentNamespace, "--timeout=2m", "daemonset/"+agentName); err != nil {
		t.Fatal(err)
	}
	helm("uninstall", "weft", "--wait", "--cascade=foreground")
	// The running pod's record stays, because stopping looks the same as cancelling the removal.
	uid := string(r.get("plain").UID)
	r.shell("rm $(grep -l " + uid + " /var/lib/weft/attachments/*) && rmdir /var/lib/weft/attachments")
	r.remove("plain", "later")
	r.wait("the other pods' addresses to be released", func() error { return r.leftovers() })
	if left := r.shell("ls -A " + confDir + "; ls -A /var/lib/weft"); strings.Contains(left, "weft") || strings.Contains(left, "attachments") {
		t.Errorf("files remain on the node:\n%s", left)
	}
}
