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
	"github.com/weftnet/weft/test/manual"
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

// besideKubeVirt checks the mode report, which leaves the VMI to KubeVirt.
func besideKubeVirt(t *testing.T, namespace string, p *guest.Pod, g *guest.Guest) {
	t.Helper()
	if info, err := os.Stat(p.Path("run/libvirt/libvirt-sock")); err != nil || info.Sys().(*syscall.Stat_t).Uid != 107 {
		t.Fatalf("libvirt's socket does not belong to uid 107: %+v, %v", info, err)
	}
	ns := "--namespace=" + namespace
	before := version(t, namespace)
	kubectl(t, "", "apply", "--kustomize=../../../deploy/vmi/report")

	t.Run("report", func(t *testing.T) {
		startAgent(t, "report")
		documented := func(command string) []string {
			return append(manual.Args(strings.ReplaceAll(command, "default/", namespace+"/")), ns)
		}
		waitKubectl(t, name+` +10.244.0.9 +default=10.244.0.9,red=192.0.2.7 +connected +True +True`, "", documented(manual.Command(t, "guides/kubevirt.md", "kubectl get vminr"))...)
		t.Log("\n" + kubectl(t, "", "get", "vminr", ns))
		written := kubectl(t, "", "get", "vminr", name, ns, "-o=jsonpath={.metadata.resourceVersion}")
		for _, args := range [][]string{documented(manual.Command(t, "guides/kubevirt.md", "weft get vmis")), documented(manual.Command(t, "guides/kubevirt.md", "weft explain vmi default/"))} {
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
			kubectl(t, "", "label", "--overwrite", "vmi", name, ns, "kubevirt.io/nodeName="+node,
				"--as="+lab.KubeVirtAccount+"handler", "--as-group=system:masters")
		}
		write("other", `{"status":{"node":"other"}}`, denied)
		write(node, `{"metadata":{"ownerReferences":null}}`, "must be owned")
		moveTo("other") // as a live migration does
		defer moveTo(node)
		write("other", `{"status":{"node":"other"}}`, "replaced")
		write(node, `{"status":{"state":"off"}}`, denied)
	})
}
