// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"bufio"
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

// A pod gets an address from its node's CIDR and reaches the API server. kubectl exec and logs work.
func TestPlainPod(t *testing.T) {
	cp := lab.Cluster(t)
	namespace := lab.Namespace(t)
	lab.Apply(t, lab.PodManifest(namespace, "plain", nil))
	lab.WaitRunning(t, namespace, "plain")
	node := cp.Nodes()[0]
	out, err := cp.Kubectl(t.Context(), "", "exec", "--namespace="+namespace, "plain", "--", "sh", "-c",
		"echo hello > /proc/1/fd/1; ip -o address show dev eth0; nc -w 5 $KUBERNETES_SERVICE_HOST $KUBERNETES_SERVICE_PORT < /dev/null && echo reached")
	if err != nil {
		t.Fatal(err)
	}
	inSubnet := func(word string) bool {
		address, err := netip.ParsePrefix(word)
		return err == nil && address.Masked().String() == node.Subnet
	}
	if len(cp.Nodes()) == 1 && !slices.ContainsFunc(strings.Fields(out), inSubnet) {
		t.Errorf("no address of %s in %q", node.Subnet, out)
	}
	if !strings.Contains(out, "reached") {
		t.Errorf("the pod does not reach the API server: %q", out)
	}
	if out, err := cp.Kubectl(t.Context(), "", "logs", "--namespace="+namespace, "plain"); err != nil || out != "hello\n" {
		t.Errorf("logs: %q, %v", out, err)
	}
}

// The node runs the containerd version that CONTAINERD_VERSION selects.
func TestContainerdVersion(t *testing.T) {
	cp := lab.Cluster(t)
	got, err := cp.Kubectl(t.Context(), "", "get", "node", cp.Nodes()[0].Name, "--output=jsonpath={.status.nodeInfo.containerRuntimeVersion}")
	if want := "containerd://" + cmp.Or(lab.OptionsFromEnv().Containerd, "2") + "."; err != nil || !strings.HasPrefix(got, want) {
		t.Errorf("the node runs %q (%v), want %sx", got, err, want)
	}
	t.Log(got)
}

// Pods on different nodes reach each other. Run with NODES=2.
func TestPodsOfAllNodes(t *testing.T) {
	needs(t, anyNodes)
	cp := lab.Cluster(t)
	namespace := lab.Namespace(t)
	var pods []string
	for _, n := range cp.Nodes() {
		name := "on-" + n.Name
		lab.Apply(t, lab.PodManifest(namespace, name, nil, "nodeName: "+n.Name))
		pods = append(pods, name)
	}
	for _, to := range pods {
		lab.WaitRunning(t, namespace, to)
		address, err := cp.Kubectl(t.Context(), "", "get", "pod", "--namespace="+namespace, to, "--output=jsonpath={.status.podIP}")
		if err != nil {
			t.Fatal(err)
		}
		for _, from := range pods {
			lab.WaitRunning(t, namespace, from)
			if _, err := cp.Kubectl(t.Context(), "", "exec", "--namespace="+namespace, from, "--", "ping", "-c1", "-W5", address); err != nil {
				t.Errorf("%s does not reach %s: %v", from, to, err)
			}
		}
	}
}

// Pods survive a restart of containerd and the kubelet.
func TestRestart(t *testing.T) {
	cp := lab.Cluster(t)
	namespace := lab.Namespace(t)
	lab.Apply(t, lab.PodManifest(namespace, "before", nil))
	lab.WaitRunning(t, namespace, "before")
	for _, n := range cp.Nodes() {
		for _, name := range []string{lab.Kubelet, lab.Containerd} {
			if err := n.End(t.Context(), name, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.Start(lab.Containerd); err != nil {
			t.Fatal(err)
		}
		// The kubelet exits if the runtime is not up, and the lab does not restart it.
		if err := n.RuntimeReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := n.Start(lab.Kubelet); err != nil {
			t.Fatal(err)
		}
	}
	lab.Apply(t, lab.PodManifest(namespace, "after", nil))
	lab.WaitRunning(t, namespace, "after")
	restarts, err := cp.Kubectl(t.Context(), "", "get", "pod", "--namespace="+namespace, "before",
		"--output=jsonpath={.status.phase} {.status.containerStatuses[0].restartCount}")
	if err != nil || restarts != "Running 0" {
		t.Errorf("phase and restart count of the existing pod: %q, %v", restarts, err)
	}
}

// Killing a lab's owner leaves no processes, mounts or namespaces. Reap removes its cgroups and files.
func TestOwnerKilled(t *testing.T) {
	owner := exec.Command("/proc/self/exe")
	owner.Env = append(os.Environ(), ownerVariable+"=1")
	owner.Stderr = os.Stderr
	stdout, err := owner.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	before := mounts(t)
	if err := owner.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { owner.Process.Kill() })

	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatal("the lab did not start: ", err)
	}
	var dir string
	var pid int
	if _, err := fmt.Sscan(line, &dir, &pid); err != nil {
		t.Fatal(err)
	}

	network, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid))
	if err != nil {
		t.Fatal(err)
	}
	hierarchies := "/sys/fs/cgroup/*"
	if exists("/sys/fs/cgroup/cgroup.controllers") { // cgroup v2 has only one
		hierarchies = "/sys/fs/cgroup"
	}
	cgroups := filepath.Join(hierarchies, "weft-lab-"+filepath.Base(dir)+"-*")
	if found, _ := filepath.Glob(cgroups); len(found) == 0 {
		t.Errorf("no cgroup matches %s while the lab is running", cgroups)
	}

	if err := owner.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	owner.Wait()
	eventually.True(t, "the lab's processes to exit", func() bool { return len(inside(t, network)) == 0 })
	if after := mounts(t); after != before {
		t.Errorf("mounts before: %s\nafter: %s", before, after)
	}

	if err := lab.Reap(); err != nil {
		t.Fatal(err)
	}
	if found, _ := filepath.Glob(cgroups); len(found) > 0 {
		t.Errorf("leftover cgroups: %v", found)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("%s was not removed: %v", dir, err)
	}
}

func mounts(t *testing.T) string {
	t.Helper()
	content, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// inside lists the processes in a network namespace.
func inside(t *testing.T, network string) []string {
	t.Helper()
	links, err := filepath.Glob("/proc/[0-9]*/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, l := range links {
		if to, err := os.Readlink(l); err == nil && to == network {
			all = append(all, l)
		}
	}
	return all
}
