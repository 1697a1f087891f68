// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/build"
)

// brokenRig has the chart installed, and runs weft as the administrator.
type brokenRig struct {
	*rig
	cli string
}

// A node that cannot start pods is named by doctor and explain, and starts them again after the printed remedy.
// containerd 2 makes such a node NotReady and 1.7 does not, so run it with both.
func TestBrokenNode(t *testing.T) {
	needs(t, muchTime)
	r := &brokenRig{newRig(t), lab.Program(t, "weft")}
	r.withoutManifests()
	t.Cleanup(func() {
		if _, err := r.cp.Helm(r.ctx(), "uninstall", "weft", "--namespace="+agentNamespace, "--wait"); err != nil {
			t.Error(err)
		}
		r.reinstall()
	})
	r.helm("install")
	r.bridgeNAD("bridge", "broken0", "10.193.0.0/24")
	r.healthy()

	r.removedPlugin()
	r.replacedConfDir()
	r.otherPluginDirectory()
}

// says waits until weft exits with code and prints all parts, and returns its output.
func (r *brokenRig) says(code int, args string, parts ...string) (text string) {
	r.t.Helper()
	r.wait(fmt.Sprintf("weft %s to exit with %d and print %q", args, code, parts), func() error {
		cmd := exec.CommandContext(r.t.Context(), r.cli, append(strings.Fields(args), "--kubeconfig="+r.cp.Kubeconfig)...)
		out, _ := cmd.CombinedOutput()
		if text = string(out); cmd.ProcessState.ExitCode() != code || !containsAll(strings.Join(strings.Fields(text), " "), parts) {
			return fmt.Errorf("exit code %d:\n%s", cmd.ProcessState.ExitCode(), out)
		}
		return nil
	})
	r.step("weft %s\n%s", args, text)
	return text
}

func (r *brokenRig) healthy() {
	r.t.Helper()
	nodes := len(r.cp.Nodes())
	r.says(0, "doctor --cluster", fmt.Sprintf("Weft is healthy on %d of %[1]d", nodes))
}

// named requires every command to give the remedy for a new pod, and returns what doctor prints.
func (r *brokenRig) named(pod, remedy string) string {
	r.t.Helper()
	r.says(1, "explain pod "+r.ns+"/"+pod, "Cause: PluginMissing", remedy)
	r.says(1, "explain node "+r.node.Name, remedy)
	return r.says(1, "doctor --cluster", "node "+r.node.Name+":", "weft-cni", remedy)
}

func (r *brokenRig) find(expr, text string) string {
	r.t.Helper()
	m := regexp.MustCompile(expr).FindStringSubmatch(text)
	if m == nil {
		r.t.Fatalf("want %s in:\n%s", expr, text)
	}
	return m[1]
}

// tearDown deletes the node's last pods and waits for their CNI DEL. A pod without a grace period leaves the API
// before that, and the next step can remove Weft's conflist, so that the DEL would not reach Weft.
func (r *brokenRig) tearDown(pods ...string) {
	r.t.Helper()
	r.remove(pods...)
	r.clean()
}

func (r *brokenRig) removedPlugin() {
	r.create("old", "", withGracePeriod)
	r.running("old")
	r.shell("rm /opt/cni/bin/weft-cni")
	r.create("plain", "")
	r.delete("old")
	const remedy = "fix: install weft-cni again: kubectl "
	r.says(1, "doctor --cluster", remedy)
	text := r.named("plain", "install weft-cni again: kubectl delete pod")
	r.says(1, "explain pod "+r.ns+"/old", "is being deleted", "install weft-cni again")

	r.kubectl(strings.Fields(r.find(remedy+"(.*)", text))...)
	r.running("plain")
	r.gone("old")
	r.healthy()
	r.tearDown("plain")
}

// replacedConfDir does what the reinstallation of a primary network can. The state directory is a mount point on
// the lab's nodes, so only the agent's tests replace that.
func (r *brokenRig) replacedConfDir() {
	r.agentReady()
	before := r.agentPID()
	// containerd exits if this directory disappears, and the lab has no systemd to start it again.
	r.withoutRuntime(func() {
		r.shell(fmt.Sprintf("mv %s %[1]s.old && mkdir %[1]s && cp %[1]s.old/10-lab.conflist %[1]s", confDir))
	})
	defer r.shell("rm -r " + confDir + ".old")
	r.wait("the conflist to return", func() error { return r.published("weft-cni", true) })
	r.agentReady()
	if r.agentPID() == before {
		r.t.Error("the agent has not restarted")
	}
	r.create("attached", "bridge")
	r.hasNetworks(r.running("attached"), 1)
	r.healthy()
	r.tearDown("attached")
}

// otherPluginDirectory gives containerd a plugin directory of its own, as Debian's package does. The node shares
// /usr with the host, so the directory has another name.
func (r *brokenRig) otherPluginDirectory() {
	const dir, config = "/opt/cni/debian", "/lab/etc/containerd.toml"
	r.copyToNode(r.cli, "/tmp/weft")
	r.shell("chmod 755 /tmp/weft && cp -a /opt/cni/bin " + dir + " && rm " + dir + "/weft-*")
	original := r.file(config)
	r.t.Cleanup(func() {
		r.restartRuntime(config, original)
		r.shell("rm -r /tmp/weft /etc/containerd/config.toml " + dir)
	})
	changed := strings.Replace(original, "/opt/cni/bin", dir, 1)
	remedy := "set the Helm value directories.cniBin=" + dir
	is17 := lab.OptionsFromEnv().Containerd == build.Containerd17
	if is17 {
		changed = original + "[plugins.\"io.containerd.grpc.v1.cri\".cni]\n  bin_dir = \"" + dir + "\"\n"
		remedy = "if it is not /opt/cni/bin, set the Helm value directories.cniBin to it"
	}
	r.restartRuntime(config, changed)
	r.create("plain", "")
	text := r.named("plain", remedy)
	r.nodeReady(is17)
	if !is17 && len(r.cp.Nodes()) == 1 {
		r.create("unscheduled", "", func(p *corev1.Pod) { p.Spec.NodeName = "" })
		r.says(1, "explain pod "+r.ns+"/unscheduled", "Cause: PluginMissing", remedy)
		r.remove("unscheduled")
	}
	has(r.t, r.shell("! /tmp/weft doctor"), "fix: set the Helm value directories.cniBin="+dir)

	var found string
	if is17 {
		found = r.find(`bin_dir = "(.*)"`, r.shell(r.find(`on the node: ([^;]*);`, text)))
	} else {
		found = r.find(`directories.cniBin=(\S+)`, text)
	}
	r.helm("upgrade", "--reset-then-reuse-values", "--set=directories.cniBin="+found)
	r.running("plain")
	r.create("attached", "bridge")
	r.hasNetworks(r.running("attached"), 1)
	r.healthy()
	r.shell("/tmp/weft doctor")
	r.tearDown("plain", "attached")
}

// restartRuntime gives containerd a configuration, and copies that to where other nodes have it.
func (r *brokenRig) restartRuntime(path, config string) {
	r.t.Helper()
	r.withoutRuntime(func() {
		r.write(path, config)
		r.write("/etc/containerd/config.toml", config)
	})
}

// withoutRuntime stops containerd, calls f, and starts containerd again.
func (r *brokenRig) withoutRuntime(f func()) {
	r.t.Helper()
	if err := r.node.End(r.ctx(), lab.Containerd, syscall.SIGTERM); err != nil {
		r.t.Fatal(err)
	}
	f()
	if err := r.node.Start(lab.Containerd); err != nil {
		r.t.Fatal(err)
	}
	if err := r.node.RuntimeReady(r.ctx()); err != nil {
		r.t.Fatal(err)
	}
}
