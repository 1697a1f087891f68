// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/guest"
	"github.com/weftnet/weft/test/lab/vmi"
)

const (
	asAgent = "--as=system:serviceaccount:kube-system:weft-agent"
	// nodeClaim is how the API server names the node of a pod's token.
	nodeClaim = "authentication.kubernetes.io/node-name"
)

// waitKubectl waits until kubectl's output or error matches pattern.
func waitKubectl(t *testing.T, pattern, input string, args ...string) {
	t.Helper()
	eventually.Within(t, within, pattern, func() error {
		out, err := lab.Cluster(t).Kubectl(t.Context(), input, args...)
		if text := fmt.Sprint(out, err); !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Errorf("got %s", text)
		}
		return nil
	})
}

// besideKubeVirt runs with KubeVirt's update rules in force.
func besideKubeVirt(t *testing.T, namespace string, p *guest.Pod, g *guest.Guest) {
	t.Helper()
	if info, err := os.Stat(p.Path("run/libvirt/libvirt-sock")); err != nil || info.Sys().(*syscall.Stat_t).Uid != 107 {
		t.Fatalf("libvirt's socket does not belong to uid 107: %+v, %v", info, err)
	}
	vmi.InstallWebhook(t)
	ns, before := "--namespace="+namespace, version(t, namespace)
	kubectl(t, "", "apply", "--kustomize=../../../deploy/vmi/report")

	t.Run("publish is reverted", func(t *testing.T) {
		// These rejections also show that the webhook is active.
		kubectl(t, "", "create", "role", "tenant", ns, "--verb=get,patch", "--resource=virtualmachineinstances.kubevirt.io")
		kubectl(t, "", "create", "rolebinding", "tenant", ns, "--role=tenant", "--user=tenant")
		patch := []string{"patch", "vmi", name, ns, "--as=tenant", "--dry-run=server", "--type=merge", "--patch"}
		waitKubectl(t, "may change the spec", "", append(patch, `{"spec":{"hostname":"x"}}`)...)
		waitKubectl(t, "may change its labels", "", append(patch, `{"metadata":{"labels":{"kubevirt.io/nodeName":"x"}}}`)...)
		a := startAgent(t, "publish")
		waitKubectl(t, "StatusWriteReverted.*set vmi.mode to report", "", "get", "events", ns)
		do(t, g, "sleep 6") // several polls, and longer than the first retry delay
		if n := a.metric(t, `weft_vmi_status_writes_total{outcome="failed"}`); n != "1" {
			t.Errorf("%s failed writes, want 1", n)
		}
		before = version(t, namespace) // a reverted write can still change managedFields
	})
	t.Run("report", func(t *testing.T) {
		startAgent(t, "report")
		documented := func(prefix string) []string {
			return append(lab.Documented(t, "guides/kubevirt.md", prefix, "default/web", namespace+"/"+name), ns)
		}
		waitKubectl(t, `web +10.244.0.9 +default=10.244.0.9,red=192.0.2.7 +connected +True +True`, "", documented("kubectl get vminr")...)
		t.Log("\n" + kubectl(t, "", "get", "vminr", ns))
		written := kubectl(t, "", "get", "vminr", name, ns, "-o=jsonpath={.metadata.resourceVersion}")
		for _, args := range [][]string{documented("weft get vmis"), documented("weft explain vmi")} {
			out, err := weft(t, append(args, "--kubeconfig="+lab.Cluster(t).Kubeconfig)...)
			// explain exits with 1, because the guest does not use the pod's address on red.
			if conflict := args[0] == "explain"; (err != nil) != conflict || !strings.Contains(out, "the guest uses 10.0.16.15 on red, but the pod was assigned 192.0.2.7") {
				t.Errorf("weft %s: %v\n%s", args, err, out)
			}
		}
		do(t, g, "sleep 3") // several polls
		if now := kubectl(t, "", "get", "vminr", name, ns, "-o=jsonpath={.metadata.resourceVersion}"); now != written || version(t, namespace) != before {
			t.Error("the report or the VMI was written although nothing changed")
		}
	})
	t.Run("only the VM's node may write", func(t *testing.T) {
		const denied = "only the agent on the VM's node"
		write := func(from, patch, want string) {
			t.Helper()
			report := kubectl(t, "", "get", "vminr", name, ns, "-o=json")
			report = kubectl(t, report, "patch", "--local", "--filename=-", "--type=merge", "--patch="+patch, "-o=json")
			waitKubectl(t, want, report, "replace", "--filename=-", "--dry-run=server", "--validate=false", asAgent, "--as-user-extra="+nodeClaim+"="+from)
		}
		moveTo := func(node string) {
			kubectl(t, "", "label", "--overwrite", "vmi", name, ns, "kubevirt.io/nodeName="+node)
		}
		write("other", `{"status":{"node":"other"}}`, denied)
		write(node, `{"metadata":{"ownerReferences":null}}`, "must be owned")
		moveTo("other") // as a live migration does
		defer moveTo(node)
		write("other", `{"status":{"node":"other"}}`, "replaced")
		write(node, `{"status":{"state":"off"}}`, denied)
	})
}
