// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// nextVersion is what the release workflow publishes, and the cluster is upgraded to.
const nextVersion = "99.0.0"

// An ordinary user follows the manual from the build to the removal. Only the registry's name differs.
func TestManual(t *testing.T) {
	asUser := []string{".ci/as-user", userDir(t)}
	build, push, _ := strings.Cut(inLab(manual.Section(t, "install.md", "Build the packages").Blocks[0].Text), "\n")
	for _, script := range []string{build, releaseStep(t, "Build", nextVersion)} { // once for both clusters
		t.Log("$", script)
		if out, err := exec.CommandContext(t.Context(), asUser[0], asUser[1], "bash", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("run the manual's commands: %v\n%s", err, out)
		}
	}
	_, image, _ := strings.Cut(build, "IMAGE_NAME=")

	withEachHelm(t, 2, func(term *terminal) {
		term.as = asUser
		term.wantOutput("id -un", "nobody")
		check(term.t, term.cp.StartRegistry(term.t.Context()))
		term.run(push)
		term.wantOutput("skopeo inspect --raw docker://"+image, `"arm64"`)
		term.follow(manual.Section(t, "install.md", "Install with Helm"))
		term.wantAgentsRun(image)

		term.apply(lan)
		term.startPod("client", "n1", "10.9.0.1")
		term.startPod("server", "n2", "10.9.0.2")
		wantData := term.connect("client", "server", "10.9.0.2")
		wantData()

		term.follow(manual.Section(t, "install.md", "Turn a feature on"))
		term.run("kubectl annotate --overwrite pod client '" + networksAnnotation + "=[" + onLAN("10.9.0.1") + "," + onLAN("10.9.1.1") + "]'")
		term.await("kubectl exec client -- ip address show net2 | grep 10.9.1.1")

		term.run(releaseStep(term.t, "Push", nextVersion))
		term.run("CHART=oci://" + lab.Registry + "/charts/weft:" + nextVersion)
		term.follow(manual.Section(t, "operations/upgrade.md", "Upgrade and roll back"))
		term.wantAgentsRun(lab.Registry + "/weft:" + nextVersion)
		const hotPlug = "kubectl set env --list -n kube-system daemonset/weft-agent"
		term.wantOutput(hotPlug, "WEFT_HOT_PLUG=true")
		wantData()

		term.follow(manual.Section(t, "install.md", "Turn a feature off"))
		term.wantOutput(hotPlug, "WEFT_HOT_PLUG=false")
		term.run(awaitRollout)

		term.follow(manual.Section(t, "operations/remove.md", "1. Prepare"))
		term.follow(manual.Section(t, "operations/remove.md", "2. Withdraw Weft from the nodes"))
		term.await(inLab(manual.Command(t, "operations/remove.md", " logs ")) + " | grep default/client")
		wantData()
		term.run("kubectl delete pod client server")
		term.follow(manual.Section(t, "operations/remove.md", "4. Uninstall"))
		term.wantRemoved()
	})
}

// wantAgentsRun checks the image of both agents. The nodes can have it only from the registry.
func (term *terminal) wantAgentsRun(image string) {
	term.t.Helper()
	got := strings.Fields(term.run("kubectl get " + agentPods + " -o jsonpath='{.items[*].status.containerStatuses[?(@.ready==true)].image}'"))
	if want := []string{image, image}; !slices.Equal(got, want) {
		term.t.Errorf("the ready agents run %q, want %q", got, want)
	}
}

func (term *terminal) wantRemoved() {
	term.t.Helper()
	term.await("left=$(kubectl get " + agentPods + ` -o name); test -z "$left"`)
	term.run("kubectl get network-attachment-definitions lan")
	for _, node := range term.cp.Nodes() {
		if files, err := node.Exec(term.t.Context(), "find", "/etc/cni/net.d", "!", "-type", "d"); files != lab.PrimaryConf+"\n" {
			term.t.Errorf("%s has %q (error: %v), want only the primary network's file", node.Name, files, err)
		}
		term.startPod("after-"+node.Name, node.Name, "")
	}
}
