// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/facts"
)

const guestMAC = "02:00:00:00:60:01"

// virtualMachine keeps a TCP connection to a VM open through a failed migration and a migration. Plain
// pods stand in for the launchers and the guest, and the test does the work of KubeVirt's bridge binding.
func (r *ipamRig) virtualMachine() {
	r.onNodes("ip link add br1 up type bridge && ip link set data master br1")
	defer r.onNodes("ip link delete br1")
	r.nad("vms", `{"cniVersion":"1.0.0","name":"vms","type":"bridge","bridge":"br1","ipam":{"type":"weft-ipam","range":"192.168.60.0/24"}}`)
	r.create("peer", "vms", r.on(1))
	r.create("guest", "", r.on(0))
	r.launch("source", 0)
	peer, guest, source := r.running("peer"), r.running("guest"), r.running("source")
	ips := r.ips(source)
	r.runIP(guest, "link add vm0 address "+guestMAC+" up type veth peer tap0", "address add "+r.links(source)["net1"].global()[0]+" dev vm0")
	moveGuest := func(from, to *corev1.Pod) {
		r.t.Helper()
		r.runIP(to, "link add k6t-net1 up type bridge", "link set net1 down", "address flush dev net1",
			"link set net1 name net1-nic address 02:00:00:00:60:02 master k6t-net1", "link set net1-nic up")
		r.runIP(from, "link set tap0 netns "+strconv.Itoa(r.pid(to)))
		r.runIP(to, "link set tap0 master k6t-net1 up")
		r.ping(guest, r.ips(peer)) // bridges learn the guest's place, as from QEMU's announcement
	}
	moveGuest(guest, source)
	send := r.connectTCP(peer, guest, ips[0])
	startTarget := func(name string) *corev1.Pod {
		r.t.Helper()
		r.launch(name, 1)
		target := r.running(name)
		r.wantIPs(target, ips)
		r.awaitHolders(ips, "source "+name)
		send("while the target pod has the VM's MAC and address")
		return target
	}

	r.remove(startTarget("target-1").Name)
	r.awaitHolders(ips, "source")
	send("after a failed migration")

	moveGuest(source, startTarget("target-2"))
	r.remove("source")
	r.awaitHolders(ips, "target-2")
	send("after a migration")

	r.remove("target-2", "guest", "peer")
	r.awaitHolders(ips, noLease)
}

// launch creates a launcher pod of one VMI. All but the pod named source are targets of a migration.
func (r *ipamRig) launch(name string, node int) {
	r.t.Helper()
	r.create(name, `[{"name":"vms","mac":"`+guestMAC+`"}]`, r.on(node), func(p *corev1.Pod) {
		p.Labels = map[string]string{"kubevirt.io": "virt-launcher", "kubevirt.io/created-by": "run-1"}
		if name != "source" {
			p.Labels[facts.MigrationLabel] = name
		}
		p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: "VirtualMachineInstance", Name: "vm1", UID: "run-1", Controller: new(true)}}
	})
}

func (r *ipamRig) runIP(pod *corev1.Pod, commands ...string) {
	r.t.Helper()
	for _, command := range commands {
		r.inNetwork(pod, append([]string{"ip"}, strings.Fields(command)...)...)
	}
}

// connectTCP opens one connection. The returned function sends a line through it and waits for its arrival.
func (r *ipamRig) connectTCP(from, to *corev1.Pod, address string) (send func(line string)) {
	r.t.Helper()
	ctx, cancel := context.WithCancel(r.t.Context())
	server, client := r.inPod(ctx, to, "nc", "-l", "-p", "7778"), r.inPod(ctx, from, "nc", address, "7778")
	_, errIdle := server.StdinPipe() // at EOF, nc would half-close the connection
	received, errOut := server.StdoutPipe()
	sent, errIn := client.StdinPipe()
	r.t.Cleanup(func() { cancel(); _, _ = server.Wait(), client.Wait() })
	if err := errors.Join(errIdle, errOut, errIn, server.Start()); err != nil {
		r.t.Fatal(err)
	}

	r.wait("the listener", func() error {
		if sockets := r.inNetwork(to, "ss", "-ltn"); !strings.Contains(sockets, ":7778") {
			return fmt.Errorf("sockets: %s", sockets)
		}
		return nil
	})
	if err := client.Start(); err != nil {
		r.t.Fatal(err)
	}
	lines := bufio.NewReader(received)

	send = func(line string) {
		r.t.Helper()
		defer time.AfterFunc(20*time.Second, cancel).Stop()
		_, _ = fmt.Fprintln(sent, line) // the read reports a failure
		if got, err := lines.ReadString('\n'); got != line+"\n" {
			r.t.Fatalf("the connection broke %s: got %q, %v", line, got, err)
		}
		r.step("the connection works %s", line)
	}
	send("at first")
	return send
}

func (r *ipamRig) onNodes(script string) {
	r.t.Helper()
	for _, n := range r.cp.Nodes() {
		if _, err := n.Exec(r.ctx(), "sh", "-c", script); err != nil {
			r.t.Fatal(err)
		}
	}
}
