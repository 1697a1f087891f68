// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package bridgevlan_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/agent/cni/linkwatch"
	"github.com/weftnet/weft/internal/agent/cni/recordwatch"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/test/binaries"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

const (
	nodeNetns = "/proc/self/ns/net"
	port      = 4711
	// timeout is shorter than the agent's periodic check, so each change must reach the report by a notification.
	timeout = 45 * time.Second
)

// node is the VM, with the agent's link watcher. Its NICs lead to the namespace lan.
type node struct {
	links *linkwatch.Watcher
	lan   string
}

type noPods struct{ linkwatch.Records }

func (noPods) Sandboxes() []*recordwatch.Sandbox { return nil }

func (noPods) Synced() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

func newNode(t *testing.T) *node {
	t.Helper()
	if !kerneltest.InMachine() {
		t.Skip("kernel: needs the lab VM for bridges that filter VLANs (make vm-test)")
	}
	n := &node{links: linkwatch.New(linkwatch.Options{Records: noPods{}}, slog.New(slog.NewTextHandler(t.Output(), nil))), lan: kerneltest.RemovableNetns(t)}
	for i := 1; i <= 3; i++ {
		run(t, nodeNetns, fmt.Sprintf("ip link add up%d up type veth peer name lan%[1]d netns %s", i, n.lan))
		t.Cleanup(func() { remove(fmt.Sprint("up", i)) })
	}
	run(t, nodeNetns, "ip address add 192.0.2.1/24 dev up3")
	run(t, n.lan, `ip link set lan1 up; ip link set lan2 up; ip link set lan3 up; ip address add 192.0.2.2/24 dev lan3;
		ip link add vlan20 link lan1 up type vlan id 20; ip link add vlan30 link lan1 up type vlan id 30;
		ip link add second20 link lan2 up type vlan id 20;
		ip link add tunnel up type vxlan id 7 remote 192.0.2.1 dstport 4789; ip link add tunnel20 link tunnel up type vlan id 20`)
	var group sync.WaitGroup
	t.Cleanup(group.Wait)
	group.Go(func() { _ = n.links.Run(t.Context()) })
	return n
}

// run runs commands that are separated by semicolons.
func run(t *testing.T, netns, commands string) {
	t.Helper()
	for command := range strings.SplitSeq(commands, ";") {
		args := strings.Fields(command)
		if len(args) == 0 {
			continue
		}
		if netns != nodeNetns {
			args = append([]string{"nsenter", "--net=" + netns}, args...)
		}
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("run %s: %v: %s", command, err, out)
		}
	}
}

// remove deletes those of the node's links that exist.
func remove(names ...string) {
	for _, name := range names {
		if _, err := net.InterfaceByName(name); err == nil {
			_ = exec.Command("ip", "link", "delete", name).Run()
		}
	}
}

func (n *node) report() nodereport.Report {
	state := n.links.State()
	return nodereport.Report{Bridges: state.Bridges, VLANs: state.VLANs}
}

// host is a link from which the test sends and receives broadcasts.
type host struct{ netns, link string }

// add runs a CNI program's ADD for a new pod.
func add(t *testing.T, program, ifName, conf string) (host, error) {
	t.Helper()
	pod := host{kerneltest.RemovableNetns(t), "net1"}
	cmd := exec.Command(program)
	cmd.Stdin = strings.NewReader(conf)
	cmd.Env = []string{
		"CNI_COMMAND=ADD", fmt.Sprint("CNI_CONTAINERID=", time.Now().UnixNano()), "CNI_NETNS=" + pod.netns, "CNI_IFNAME=" + ifName,
		"CNI_PATH=" + filepath.Dir(program) + ":" + binaries.Plugins(t, "bridge", "macvlan", "loopback"),
		"CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod",
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return pod, fmt.Errorf("ADD with %s: %w: %s", conf, err, out)
	}
	return pod, nil
}

// addWithWeft starts a pod on a network through weft-cni.
func addWithWeft(t *testing.T, network string) (host, error) {
	t.Helper()
	dir := t.TempDir()
	manifest := fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: lan}, spec: {config: %q}}
---
{apiVersion: v1, kind: Pod, metadata: {name: pod, annotations: {k8s.v1.cni.cncf.io/networks: lan}}}`, network)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "objects.yaml"), []byte(manifest), 0o644))

	conf := fmt.Sprintf(`{"cniVersion":"1.0.0","name":"weft","type":"weft-cni","manifests":%q,"stateDir":%q,"announceAddresses":false,
		"delegates":[{"cniVersion":"1.0.0","name":"primary","type":"loopback"}]}`, dir, t.TempDir())
	return add(t, filepath.Join(binaries.Weft(t, "weft-cni", "weft-planner"), "weft-cni"), "eth0", conf)
}

// attach starts a pod with the real bridge plugin.
func attach(t *testing.T, keys string, tag int) host {
	t.Helper()
	pod, err := add(t, filepath.Join(binaries.Plugins(t, "bridge"), "bridge"), "net1", config(keys))
	require.NoError(t, err)
	if tag != 0 {
		run(t, pod.netns, fmt.Sprint("ip link add tagged link net1 up type vlan id ", tag))
		pod.link = "tagged"
	}
	return pod
}

func (h host) listen(t *testing.T) *net.UDPConn {
	t.Helper()
	ns, err := kernel.OpenNetns(h.netns)
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	conn, err := ns.ListenUDP(context.Background(), h.link, netip.AddrPortFrom(netip.IPv4Unspecified(), port))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// received returns the texts that have arrived.
func received(conn *net.UDPConn) (texts []string) {
	buffer := make([]byte, 64)
	for {
		conn.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		n, err := conn.Read(buffer)
		if err != nil {
			return texts
		}
		texts = append(texts, string(buffer[:n]))
	}
}

// wantTraffic checks which hosts get the broadcasts of the first pod, and whose it gets. A broadcast that arrives
// at a wrong host in any round fails the test.
func (n *node) wantTraffic(t *testing.T, pods [2]host, reaches, hears string) {
	t.Helper()
	hosts := map[string]host{"pod": pods[1], "untagged": {n.lan, "lan1"}}
	for _, link := range []string{"vlan20", "vlan30", "second20", "tunnel", "tunnel20"} {
		hosts[link] = host{n.lan, link}
	}
	if _, err := net.InterfaceByName("br1.20"); err == nil {
		hosts["node"] = host{nodeNetns, "br1.20"}
	}

	pod := pods[0].listen(t)
	conns := map[string]*net.UDPConn{}
	defer pod.Close()
	for name, h := range hosts {
		conns[name] = h.listen(t)
		defer conns[name].Close()
	}

	const self, minRounds = "self", 3
	everyone := netip.AddrPortFrom(netip.MustParseAddr("255.255.255.255"), port)
	reached := map[string]bool{}
	heard := map[string]bool{}
	rounds := 0
	eventually.Within(t, timeout, "the pod's traffic", func() error {
		_, err := pod.WriteToUDPAddrPort([]byte(self), everyone)
		for name, conn := range conns {
			_, sendErr := conn.WriteToUDPAddrPort([]byte(name), everyone)
			err = errors.Join(err, sendErr)
			if slices.Contains(received(conn), self) {
				reached[name] = true
			}
		}
		for _, name := range received(pod) {
			heard[name] = true
		}
		delete(heard, self) // the kernel loops a broadcast back
		rounds++

		got := fmt.Sprint(slices.Sorted(maps.Keys(reached)), slices.Sorted(maps.Keys(heard)))
		want := fmt.Sprint(slices.Sorted(strings.FieldsSeq(reaches)), slices.Sorted(strings.FieldsSeq(reaches+" "+hears)))
		if got != want || rounds < minRounds {
			return errors.Join(fmt.Errorf("after %d rounds, it reaches and hears %s, want %s", rounds, got, want), err)
		}
		return err
	})
}

// build sets a row's node up, starts two pods, and waits for the row's report.
func (n *node) build(t *testing.T, r row) [2]host {
	t.Helper()
	t.Cleanup(func() { remove("br1.20", "br1", "up1.20", "vx1") })
	run(t, nodeNetns, r.setup)
	pods := [2]host{attach(t, r.config, r.tag), attach(t, r.config, r.tag)}
	want := nodereport.Report{Bridges: map[string]bool{"br1": !r.noUplink}, VLANs: map[string]nodereport.BridgeVLANs{"br1": r.vlans}}
	eventually.Within(t, timeout, "the node's report", func() error {
		if diff := cmp.Diff(want, n.report(), cmpopts.EquateEmpty(), cmpopts.IgnoreMapEntries(isOtherBridge[bool]), cmpopts.IgnoreMapEntries(isOtherBridge[nodereport.BridgeVLANs])); diff != "" {
			return fmt.Errorf("(-want +got):\n%s", diff)
		}
		return nil
	})
	return pods
}

// isOtherBridge matches the bridges that other suites have left in the VM.
func isOtherBridge[V any](name string, _ V) bool { return name != "br1" }

// awaitVerdict waits until a network has a warning, or is known to have none.
func (n *node) awaitVerdict(t *testing.T, keys string, warns bool) {
	t.Helper()
	eventually.Within(t, timeout, "the verdict on "+keys, func() error {
		if r := check(keys, n.report()); len(r.Unchecked) > 0 || (len(r.Findings) > 0) != warns {
			return fmt.Errorf("got %+v, want a warning: %t", r, warns)
		}
		return nil
	})
}

// apply carries a remedy out, and checks that the network then works and has no warning.
func (n *node) apply(t *testing.T, r row, c cure, pods [2]host) {
	t.Helper()
	run(t, nodeNetns, c.run)
	keys := r.config
	if c.config != "" {
		keys = c.config
		pods = [2]host{attach(t, keys, r.tag), attach(t, keys, r.tag)}
	}
	n.wantTraffic(t, pods, c.reaches, "")
	n.awaitVerdict(t, keys, false)
}

func TestPackets(t *testing.T) {
	n := newNode(t)
	for _, r := range rows() {
		t.Run(r.name, func(t *testing.T) {
			pods := n.build(t, r)
			n.wantTraffic(t, pods, r.reaches, r.hears)
			n.awaitVerdict(t, r.config, r.problem != "")
			_, err := addWithWeft(t, config(r.config))
			wantRefusal(t, r.refused, err)
			if len(r.cures) > 0 {
				n.apply(t, r, r.cures[0], pods)
			}
		})
		for i := 1; i < len(r.cures); i++ {
			t.Run(r.name+", another remedy", func(t *testing.T) { n.apply(t, r, r.cures[i], n.build(t, r)) })
		}
	}
}

func wantRefusal(t *testing.T, refused bool, err error) {
	t.Helper()
	if refused {
		require.ErrorContains(t, err, "but the pod would join the LAN of")
	} else {
		require.NoError(t, err)
	}
}

// Each network names VLAN 20 in a key that macvlan ignores. Weft refuses exactly the pods that would reach another LAN.
func TestPacketsOfAnIgnoredVLANKey(t *testing.T) {
	n := newNode(t)
	for name, c := range map[string]struct {
		setup, master, reaches string
		refused                bool
	}{
		"a NIC":               {"", "up1", "pod untagged", true},
		"another VLAN's link": {"ip link add iot link up1 up type vlan id 30", "iot", "pod vlan30", true},
		"that VLAN's link":    {"ip link add iot link up1 up type vlan id 20", "iot", "pod vlan20", false},
		"a tunnel":            {"ip link add iot up type vxlan id 7 remote 192.0.2.2 dstport 4789", "iot", "pod tunnel", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Cleanup(func() { remove("iot") })
			run(t, nodeNetns, c.setup)
			network := `{"cniVersion":"1.0.0","name":"lan","type":"macvlan","vlan":20,"master":"` + c.master + `"}`
			plain := func() host {
				pod, err := add(t, filepath.Join(binaries.Plugins(t, "macvlan"), "macvlan"), "net1", network)
				require.NoError(t, err)
				return pod
			}

			pod, err := addWithWeft(t, network)

			wantRefusal(t, c.refused, err)
			if c.refused {
				pod = plain()
			}
			n.wantTraffic(t, [2]host{pod, plain()}, c.reaches, "")
		})
	}
}

// Hundreds of pods' ports would take minutes in the VM, so the package linkwatch tests those.
func TestReportOfAllVLANsIsSmall(t *testing.T) {
	n := newNode(t)
	t.Cleanup(func() { remove("br1") })
	wantSmall := func() {
		t.Helper()
		const limit = 1000
		if text, _ := json.Marshal(n.report().VLANs["br1"]); len(text) > limit {
			t.Errorf("the bridge's report has %d bytes, want at most %d: %s", len(text), limit, text)
		}
	}

	run(t, nodeNetns, filtering+nic)
	attach(t, `"vlanTrunk":[{"id":4093}]`, 0) // a pod's port is no uplink

	var everySecond strings.Builder
	for id := 2; id <= facts.MaxVLAN; id += 2 {
		fmt.Fprintln(&everySecond, "vlan add dev up1 vid", id)
	}
	cmd := exec.Command("bridge", "-batch", "-")
	cmd.Stdin = strings.NewReader(everySecond.String())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("add every second VLAN: %v: %s", err, out)
	}
	n.awaitVerdict(t, `"vlan":4094`, false)
	n.awaitVerdict(t, `"vlan":4093`, true)
	wantSmall()

	run(t, nodeNetns, "bridge vlan add dev up1 vid 2-4094")
	n.awaitVerdict(t, `"vlan":4093`, false)
	n.awaitVerdict(t, `"vlan":2001`, false)
	wantSmall()

	run(t, nodeNetns, "bridge vlan delete dev up1 vid 2001")
	n.awaitVerdict(t, `"vlan":2001`, true)
}
