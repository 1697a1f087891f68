// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
)

const installChart = "helm install weft deploy/helm/weft -n kube-system --wait --set "

// The examples in examples/cluster that need no device carry traffic as written.
func TestExamples(t *testing.T) {
	needs(t, twoNodes)
	r := newManualRig(t, "eth1")
	r.run(installChart + "ipam.enabled=true,services.enabled=true,dhcpDaemon.enabled=true")
	r.statefulSetExample()
	r.homeLANExample()

	r.dnsmasqOn("eth1")
	r.run("kubectl apply -f examples/cluster/dhcp.yaml")
	r.address(r.running("dhcp-client"), "net1", "10.57.0.")
	r.prints("kubectl exec dhcp-client -- ping -c1 -W2 10.57.0.1", "… 1 packets received …")
	r.run("kubectl delete -f examples/cluster/dhcp.yaml")
}

func (r *manualRig) statefulSetExample() {
	r.run("kubectl apply -f examples/cluster/statefulset.yaml; kubectl rollout status statefulset/db")
	address := r.address(r.get("db-1"), "net1", "192.168.70.")
	r.run("kubectl delete pod db-1")
	r.prints("kubectl exec db-0 -- timeout 10 wget -O- http://db-1.db", "Connecting to db-1.db ("+address+":80)\ndb-1")
}

// homeLANExample puts the nodes on the example's LAN, and fetches the page from the node without the pod.
func (r *manualRig) homeLANExample() {
	for i, node := range r.cp.Nodes() {
		address := func(verb string) {
			if _, err := node.Exec(r.ctx(), "ip", "address", verb, fmt.Sprintf("192.168.1.%d/24", 10+i), "dev", "eth1"); err != nil {
				r.t.Error(err)
			}
		}
		address("add")
		r.t.Cleanup(func() { address("delete") })
	}
	r.run("kubectl apply -f examples/cluster/home-lan.yaml; kubectl rollout status deployment/home")
	other := r.node
	if r.kubectl("get", "pods", "--selector=app=home", "--output=jsonpath={..spec.nodeName}") == other.Name {
		other = r.cp.Nodes()[1]
	}
	if out, err := other.Exec(r.t.Context(), "timeout", "30", "busybox", "wget", "-qO-", "http://192.168.1.200/"); out != "home\n" {
		r.t.Errorf("node %s got %q, want the pod's page: %v", other.Name, out, err)
	}
}

// The SR-IOV and DPDK examples carry traffic as written, on a VM node.
func TestDeviceExamples(t *testing.T) {
	needs(t, twoNodes, vmNode)
	r := newManualRig(t, "eth1")
	r.pullTestpmd()
	r.run(installChart + "networkDriver.enabled=true,ipam.enabled=true")
	m := r.startMachine(exampleNode)
	m.on("echo 64 > /proc/sys/vm/nr_hugepages")
	r.restartKubelet(m.machine) // it counts hugepages at startup
	t.Cleanup(func() {
		if _, err := r.sh.Run(r.ctx(), "kubectl delete --ignore-not-found --cascade=foreground --filename=examples/cluster/{dpdk,sriov,sriov-pool}.yaml"); err != nil {
			t.Error(err)
		}
	})
	r.run("kubectl label node " + exampleNode + " sriov=true; kubectl apply -f examples/cluster/sriov-pool.yaml -f examples/cluster/sriov.yaml")
	r.run("kubectl rollout status deployment/sriov")
	addresses := strings.Fields(r.kubectl("get", "addressleases", "--output=jsonpath={..spec.address}"))
	if len(addresses) != 2 {
		t.Fatalf("the leases are %q, want two", addresses)
	}
	for _, address := range addresses { // one is the other pod's
		r.prints("kubectl exec deployment/sriov -- ping -c1 -W5 "+address, "… 1 packets received …")
	}
	r.run("kubectl apply -f examples/cluster/dpdk.yaml")
	r.running("testpmd")
	r.prints("kubectl logs testpmd | tail -n 30; kubectl exec deployment/sriov -- ping -c1 -W5 192.168.80.200", "… 1 packets received …")
}

func (r *rig) restartKubelet(node *lab.Node) {
	r.t.Helper()
	if err := node.End(r.t.Context(), lab.Kubelet, syscall.SIGTERM); err != nil {
		r.t.Fatal(err)
	}
	if err := node.Start(lab.Kubelet); err != nil {
		r.t.Fatal(err)
	}
}

// pullTestpmd gives the nodes the image that dpdk.yaml names, made of the host's dpdk-testpmd.
func (r *rig) pullTestpmd() {
	r.t.Helper()
	dpdk, err := image.Busybox()
	if err != nil {
		r.t.Fatal(err)
	}
	dpdk.Name = "registry.example/dpdk:22.11"
	for to, from := range r.testpmdFiles() {
		dpdk.Files["dpdk/"+filepath.Base(to)] = from
	}
	script := filepath.Join(r.t.TempDir(), "dpdk-testpmd")
	if err := os.WriteFile(script, []byte("#!/bin/sh\nexec "+testpmd+" \"$@\"\n"), 0o755); err != nil {
		r.t.Fatal(err)
	}
	dpdk.Files["bin/dpdk-testpmd"] = script
	r.load(dpdk)
}
