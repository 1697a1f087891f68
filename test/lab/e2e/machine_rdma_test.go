// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/binaries"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
	"github.com/weftnet/weft/test/lab/vm"
)

// The pods of examples/cluster/rdma.yaml share a soft-RoCE device on a VM node, and exchange data through it.
func TestSharedRDMA(t *testing.T) {
	needs(t, vmNode)
	base := newRig(t)
	tools := base.rdmaImage()
	if err := base.cp.SetFeatureGates(t.Context(), "DRAConsumableCapacity=true"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := base.cp.SetFeatureGates(base.ctx(), ""); err != nil {
			t.Error(err)
		}
	})
	base.withDriver("ipam")
	r := base.withMachine(base.cp.StartMachine(t.Context(), exampleNode, "crc32_generic", "rdma_rxe", "rdma_ucm"))
	own := r.node
	defer func() { r.node = own }()
	r.node = r.machine
	r.load(tools)
	r.addSoftRoCE()
	// No operator runs, so the example's cluster configuration becomes the node's.
	text, err := os.ReadFile("../../../examples/cluster/rdma.yaml")
	if err != nil {
		t.Fatal(err)
	}
	config, objects, _ := strings.Cut(string(text), "\n---\n")
	_, spec, _ := strings.Cut(config, "\n  spec:\n")
	t.Cleanup(func() {
		if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "--ignore-not-found", "ndnc/"+exampleNode, "deviceclass/rdma.networkdriver.cilium.io"); err != nil {
			t.Error(err)
		}
	})
	lab.Apply(t, "apiVersion: cilium.io/v2alpha1\nkind: CiliumNetworkDriverNodeConfig\nmetadata: {name: "+exampleNode+"}\nspec:\n"+spec)
	r.offers(1, "rdma-rxe0")
	_, r.links = r.vfs()
	lab.Apply(t, objects, "--namespace="+r.ns)
	r.kubectl("rollout", "status", "deployment/rdma", "--timeout="+r.timeout.String())
	r.condition("Ready", "True")
	pods := strings.Fields(r.kubectl("get", "pods", "--output=jsonpath={.items[*].metadata.name}"))
	if got := r.kubectl("get", "resourceclaims", "--output=jsonpath={.items[*].status.devices[*].device}"); got != "rdma-rxe0 rdma-rxe0" || len(pods) != 2 {
		t.Fatalf("the pods %q have the devices %q, want two pods on one device", pods, got)
	}
	r.pingPong(pods[0], pods[1])

	r.on("/usr/bin/ip link set " + lab.PF + " down")
	r.event(pods[1], "the port of RDMA device rxe0 is DOWN")
	r.on("/usr/bin/ip link set " + lab.PF + " up")
	r.wait("both claims to be ready again", func() error {
		if got := r.kubectl("get", "resourceclaims", "--output=jsonpath={.items[*].status.devices[*].conditions[0].status}"); got != "True True" {
			return errors.New(got)
		}
		return nil
	})

	r.kubectl("delete", "deployment/rdma", "--cascade=foreground", "--timeout="+r.timeout.String())
	r.wait("the claims to be deleted", func() error {
		if left := r.kubectl("get", "resourceclaims", "--output=name"); left != "" {
			return errors.New(left)
		}
		return nil
	})
	r.waitReleased()
}

// pingPong sends RDMA messages between two pods, which meet through their macvlan links. Soft-RoCE routes
// only in the host's namespace, so both use the GID of the host's address.
func (r *machineRig) pingPong(server, client string) {
	const run = "timeout 120 ibv_rc_pingpong --ib-dev=rxe0 --gid-idx=1 --iters=20 --chk"
	address := strings.TrimSpace(r.exec(server, "sh", "-c", `ip -4 -o address show net1 | awk '{sub("/.*", "", $4); print $4}'`))
	r.exec(server, "sh", "-c", run+" </dev/null >/dev/shm/log 2>&1 &")
	r.podPrints(server, "cat /dev/shm/log; netstat -ltn", ":18515")
	r.podPrints(client, run+" "+address+" 2>&1", "163840 bytes in")
	r.podPrints(server, "cat /dev/shm/log", "163840 bytes in")
	if log := r.exec(server, "cat", "/dev/shm/log"); strings.Contains(log, "invalid data") {
		r.t.Errorf("the server received other data than the client sent:\n%s", log)
	}
}

// addSoftRoCE gives the VM's NIC an address and the RDMA device rxe0.
func (r *machineRig) addSoftRoCE() {
	files, err := vm.Program(r.ctx(), "rdma")
	if err != nil {
		r.t.Fatal(err)
	}
	r.install("rdma", files)
	r.on("/usr/bin/ip address add 192.168.91.1/24 dev " + lab.PF + " && cd /opt/rdma && " +
		"./ld-linux-x86-64.so.2 --library-path . ./rdma link add rxe0 type rxe netdev " + lab.PF)
}

// rdmaImage returns the image that the example names, made of the host's ibv_rc_pingpong.
func (r *rig) rdmaImage() image.Image {
	r.t.Helper()
	files, err := vm.Program(r.ctx(), "ibv_rc_pingpong")
	providers, _ := filepath.Glob("/usr/lib/*/libibverbs/librxe-rdmav*.so")
	if err != nil || len(providers) == 0 {
		binaries.SkipMissing(r.t, "the Debian packages ibverbs-utils and ibverbs-providers", err)
	}
	tools, err := image.Busybox()
	if err != nil {
		r.t.Fatal(err)
	}
	tools.Name = "registry.example/rdma-core:44"
	for _, path := range []string{providers[0], "/etc/libibverbs.d/rxe.driver"} {
		files[path] = path
	}
	for to, from := range files {
		tools.Files[strings.TrimPrefix(strings.Replace(to, "/usr/bin/", "/bin/", 1), "/")] = from
	}
	return tools
}
