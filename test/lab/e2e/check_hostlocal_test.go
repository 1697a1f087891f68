// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
)

// host-local gives the first pod of every node the same addresses. A probe pod that got them on the second node
// would announce them, and take the traffic of the pod on the first.
func TestCheckSparesHostLocalPods(t *testing.T) {
	needs(t, twoNodes)
	r := newRig(t)
	outside := newOutside(t)
	r.addLAN(outside, "spared", "10.76.0.1")
	outside.run(t, "ip address add fd00:76::1/64 dev spared nodad")
	r.nad("spared", `{"cniVersion":"1.0.0","type":"macvlan","master":"spared","capabilities":{"ips":true},
		"ipam":{"type":"host-local","ranges":[[{"subnet":"10.76.0.0/24"}],[{"subnet":"fd00:76::/64"}]]}}`)
	r.create("web", "spared")
	pod := netns(r.pid(r.running("web")))
	connections := []tcpConnection{r.openTCP(outside, pod, "10.76.0.2"), r.openTCP(outside, pod, "fd00:76::2")}

	// The first run leaves the IPv6 addresses to the command, and the second all.
	for _, flags := range [][]string{{"--ip=10.76.0.100/24,10.76.0.101/24"}, nil} {
		out, err := r.checkBeside(connections, "spared", flags...)
		if err != nil || !containsAll(out, []string{"works between these 2 nodes", "Warning:", "host-local"}) {
			t.Errorf("got %v, want a working network and a warning about host-local", err)
		}
	}
	r.remove("web")
}

// The next free addresses above a pod's are those of the nodes, and a copy of that pod's NAD has its MAC address.
func TestCheckSparesNodesAndMACs(t *testing.T) {
	needs(t, twoNodes)
	r := newRig(t)
	outside := newOutside(t)
	r.addLAN(outside, "shared", "10.72.0.1")
	var connections []tcpConnection
	for i, node := range r.cp.Nodes() {
		address := fmt.Sprint("10.72.0.", 10+i)
		netns(node.PID()).run(t, "ip address add "+address+"/24 dev shared")
		connections = append(connections, r.openTCP(outside, netns(node.PID()), address))
	}
	const macvlan, mac = `{"cniVersion":"1.0.0","type":"macvlan","master":"shared",%s}`, `"mac":"02:00:00:00:72:09"`
	r.nad("fixed", fmt.Sprintf(macvlan, mac+`,"ipam":{"type":"static","addresses":[{"address":"10.72.0.9/24"}]}`))
	r.nad("copy", fmt.Sprintf(macvlan, mac))
	r.nad("whole", fmt.Sprintf(macvlan, `"ipam":{"type":"host-local","subnet":"10.72.0.0/24"}`))
	r.nad("unused", fmt.Sprintf(macvlan, `"ipam":{"type":"host-local","subnet":"10.72.0.0/24","rangeStart":"10.72.0.10"}`))
	r.create("web", "fixed")
	connections = append(connections, r.openTCP(outside, netns(r.pid(r.running("web"))), "10.72.0.9"))
	r.wait("the agents to report the nodes' addresses", func() error {
		reports := r.kubectl("get", "pods", "--namespace="+agentNamespace, "--output=jsonpath={.items[*].metadata.annotations}")
		if !containsAll(reports, []string{"10.72.0.10", "10.72.0.11"}) {
			return errors.New(reports)
		}
		return nil
	})

	for _, network := range []string{"whole", "unused"} {
		out, err := r.checkBeside(connections, network)
		succeeds(t, err)
		has(t, out, networkWorks, "also covers other hosts", "--ip")
	}
	out, err := r.checkBeside(connections, "copy")
	has(t, fmt.Sprint(err, out), "exit status 2", "the MAC address of pod "+r.ns+"/web")
	r.remove("web")
}

// checkBeside runs weft check network, while the connections must keep carrying data.
func (r *rig) checkBeside(connections []tcpConnection, network string, flags ...string) (string, error) {
	r.t.Helper()
	args := append([]string{"check", "network", r.ns + "/" + network, "--kubeconfig=" + r.cp.Kubeconfig}, flags...)
	cmd := exec.CommandContext(r.t.Context(), lab.Program(r.t, "weft"), args...)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &out
	done := make(chan error, 1)
	go func() { done <- cmd.Run() }()
	broken := exchangeUntil(done, connections)
	err := <-done
	r.step("weft %s\n%s", strings.Join(args, " "), &out)
	if broken != nil {
		r.t.Errorf("the client lost a connection: %v", broken)
	}
	return out.String(), err
}

// tcpConnection holds both ends of a connection.
type tcpConnection struct{ client, server net.Conn }

// openTCP connects one namespace to an address in another, until the test ends.
func (r *rig) openTCP(from, to netns, address string) (c tcpConnection) {
	r.t.Helper()
	in := func(ns netns, f func() error) error { return audit.InNamespace(fmt.Sprintf("/proc/%d/ns/net", ns), f) }
	var listener net.Listener
	r.wait("the address "+address, func() error { // IPv6 needs a moment to detect duplicates
		return in(to, func() (err error) {
			listener, err = net.Listen("tcp", net.JoinHostPort(address, "0"))
			return err
		})
	})
	defer listener.Close()
	err := in(from, func() (err error) {
		c.client, err = net.DialTimeout("tcp", listener.Addr().String(), r.timeout)
		return err
	})
	if err == nil {
		c.server, err = listener.Accept()
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		for _, end := range []net.Conn{c.client, c.server} {
			end.(*net.TCPConn).SetLinger(0) // a lingering socket would keep the pod's namespace
			end.Close()
		}
	})
	return c
}

// exchange sends a byte in each direction. It gives up well before a wrong neighbour entry would expire.
func (c tcpConnection) exchange() error {
	for _, way := range [][2]net.Conn{{c.client, c.server}, {c.server, c.client}} {
		if _, err := way[0].Write([]byte{1}); err != nil {
			return err
		}
		way[1].SetReadDeadline(time.Now().Add(5 * time.Second))
		if _, err := io.ReadFull(way[1], make([]byte, 1)); err != nil {
			return err
		}
	}
	return nil
}

// exchangeUntil uses the connections until the buffered channel done has a value, and once more after that.
func exchangeUntil(done chan error, connections []tcpConnection) error {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for finished := false; !finished; <-ticker.C {
		finished = len(done) > 0
		for _, c := range connections {
			if err := c.exchange(); err != nil {
				return err
			}
		}
	}
	return nil
}
