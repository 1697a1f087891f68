// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

const (
	// bridgeConfig is a node-local network; dataConfig spans the nodes.
	bridgeConfig = `{"cniVersion":"1.0.0","type":"bridge","bridge":"e2e0","ipam":{"type":"host-local","subnet":"10.55.0.0/24"}}`
	dataConfig   = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","mode":"bridge","ipam":{"type":"host-local","subnet":"10.56.0.0/24"}}`
)

// Two pods exchange packets over a bridge and a macvlan network and are deleted cleanly. Taking an
// interface down proves that the traffic really used it.
func TestConnectivity(t *testing.T) {
	r := newRig(t)
	r.nad("bridge", bridgeConfig)
	r.nad("data", dataConfig)
	for _, name := range []string{"one", "two"} {
		r.create(name, "bridge, data")
	}
	one, two := r.running("one"), r.running("two")
	r.step("both pods run")
	for _, network := range []struct{ link, subnet string }{{"net1", "10.55.0."}, {"net2", "10.56.0."}} {
		for _, way := range [][2]*corev1.Pod{{one, two}, {two, one}} {
			if err := r.sendTCP(way[0], way[1], r.address(way[1], network.link, network.subnet), 10); err != nil {
				t.Errorf("%s, from %s to %s: %v", network.link, way[0].Name, way[1].Name, err)
			}
		}
		r.step("%s works in both directions", network.link)
	}
	for link, subnet := range map[string]string{"net1": "10.55.0.", "net2": "10.56.0."} {
		address := r.address(two, link, subnet)
		r.inNetwork(two, "ip", "link", "set", link, "down")
		if err := r.sendTCP(one, two, address, 1); err == nil {
			t.Errorf("%s: traffic arrived although the interface is down", link)
		}
	}
	r.remove("one", "two")
	r.step("both pods are gone")
}

// address returns the only address of a pod's interface, which must start with subnet.
func (r *rig) address(pod *corev1.Pod, name, subnet string) string {
	r.t.Helper()
	all := r.links(pod)[name].global()
	if len(all) != 1 || !strings.HasPrefix(all[0], subnet) {
		r.t.Fatalf("pod %s: %s has %q, not one address of %s0/24", pod.Name, name, all, subnet)
	}
	address, _, _ := strings.Cut(all[0], "/")
	return address
}

// sendTCP sends a random string from one pod to another over TCP and verifies that it arrives. It retries
// because the listener needs a moment to start.
func (r *rig) sendTCP(from, to *corev1.Pod, address string, tries int) error {
	r.t.Helper()
	const port = "7777"
	word := rand.Text()
	ctx, cancel := context.WithTimeout(r.t.Context(), 20*time.Second)
	defer cancel()

	var received strings.Builder
	listener := r.inPod(ctx, to, "nc", "-l", "-p", port)
	listener.Stdout = &received
	// Keep the listener's stdin open. At EOF it would half-close the connection, and the sender might
	// exit before writing.
	silent, err := listener.StdinPipe()
	if err != nil {
		r.t.Fatal(err)
	}
	defer silent.Close()
	if err := listener.Start(); err != nil {
		r.t.Fatal(err)
	}

	for range tries {
		sender := r.inPod(ctx, from, "sh", "-c", "echo $0 | nc -w 2 $1 $2", word, address, port)
		var out []byte
		if out, err = sender.CombinedOutput(); err == nil {
			break
		}
		err = fmt.Errorf("send: %w: %s", err, out)
	}
	if err != nil {
		cancel()
		listener.Wait() // it was killed
		return err
	}

	if err := listener.Wait(); err != nil {
		return fmt.Errorf("receive: %w", err)
	}
	if got := strings.TrimSpace(received.String()); got != word {
		return fmt.Errorf("received %q, want %q", got, word)
	}
	return nil
}

// inPod prepares a command in a pod's mount and network namespaces.
func (r *rig) inPod(ctx context.Context, pod *corev1.Pod, args ...string) *exec.Cmd {
	r.t.Helper()
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--target", strconv.Itoa(r.pid(pod)), "--net", "--mount"}, args...)...)
	cmd.Env = []string{"PATH=/bin"}
	cmd.WaitDelay = 5 * time.Second
	return cmd
}
