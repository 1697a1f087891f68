// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
)

const (
	addMaster = "ip link add lan0 up type veth peer name lan1; ip link set lan1 up; ip address add 10.9.0.254/24 dev lan1"
	addBridge = "ip link add lan0 up type bridge; ip address add 10.9.0.254/24 dev lan0"
	delLAN    = "ip link del lan0"
)

// lossRig has the pod p, whose net1 is on the host link lan0. The host has the address 10.9.0.254 on that
// network.
type lossRig struct {
	*rig
	before string // net1's MAC and address
}

func newLossRig(t testing.TB, plugin, ipamType string) *lossRig {
	t.Helper()
	r := &lossRig{rig: newRig(t)}
	ipam := map[string]any{"type": ipamType, "subnet": "10.9.0.0/24", "dataDir": filepath.Join(r.dir, "ipam")}
	if ipamType == "weft-ipam" {
		r.config["ipam"] = map[string]any{"enabled": true, "order": "lowest"}
		ipam = map[string]any{"type": ipamType, "range": "10.9.0.0/24"}
	}
	if out, err := r.command("install").CombinedOutput(); err != nil {
		t.Fatalf("install the plugin: %v: %s", err, out)
	}
	for _, name := range []string{plugin, "host-local"} {
		if err := os.Symlink(filepath.Join(binaries.Plugins(t), name), filepath.Join(r.binDir(), name)); err != nil {
			t.Fatal(err)
		}
	}
	key, add := "master", addMaster
	if plugin == "bridge" {
		key, add = "bridge", addBridge
	}
	r.onHost(add)
	t.Cleanup(func() { r.onHost(delLAN + " || true") })
	r.server.Apply(r.nad("lan", map[string]any{"cniVersion": "1.0.0", "type": plugin, key: "lan0", "ipam": ipam}))
	r.server.Apply(r.pod("p", "lan"))
	return r
}

func (r *lossRig) attach() {
	r.t.Helper()
	r.startReady()
	r.add("p", "lan")
	r.before = r.net1()
}

func (r *lossRig) onHost(script string) { r.t.Helper(); r.run("sh", "-ec", script) }

func (r *lossRig) inPod(script string) string {
	r.t.Helper()
	return r.run("nsenter", "--net="+r.netns, "sh", "-ec", script)
}

func (r *lossRig) run(name string, args ...string) string {
	r.t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		r.t.Fatalf("run %s %q: %v: %s", name, args, err, out)
	}
	return string(out)
}

func (r *lossRig) net1() string {
	return r.inPod(`ip address show | grep -A2 ': net1@' | grep -oE '(ether|inet) [^ ]+' || true`)
}

func (r *lossRig) count(reason string) (n int) {
	for _, e := range r.server.Events("default") {
		if e.Reason == reason {
			n++
		}
	}
	return n
}

func (r *lossRig) awaitLoss(text string) {
	r.t.Helper()
	r.awaitEvent("Warning InterfaceLost network default/lan, interface net1: the interface is lost, because its host link ")
	r.awaitEvent(text)
	r.await("network-status to list only eth0", func() bool { return len(r.status("p")) == 1 })
	r.awaitMetric("weft_lost_interfaces 1")
}

// awaitRepair waits for repair number n, after which the pod must get an ARP answer from the host.
func (r *lossRig) awaitRepair(n int) {
	r.t.Helper()
	r.await("InterfaceRestored", func() bool { return r.count("InterfaceRestored") == n })
	if got := r.net1(); got != r.before || !strings.Contains(got, "inet 10.9.0.") {
		r.t.Fatalf("net1 has %q, want %q", got, r.before)
	}
	r.await("the pod to reach the host", func() bool {
		return r.inPod("ip neighbour replace 10.9.0.254 dev net1 use; ip neighbour show 10.9.0.254 dev net1 nud reachable") != ""
	})
	r.await("network-status to list net1", func() bool { return len(r.status("p")) == 2 })
	r.awaitMetric("weft_lost_interfaces 0")
}

func TestLostInterfaceReturnsWithItsMaster(t *testing.T) {
	for _, ipamType := range []string{"host-local", "weft-ipam"} {
		t.Run(ipamType, func(t *testing.T) {
			r := newLossRig(t, "macvlan", ipamType)
			r.attach()
			r.onHost(delLAN + "; " + addMaster)
			r.awaitRepair(1)

			// The repair uses the configuration that the pod was attached with.
			r.server.Apply(r.nad("lan", map[string]any{"cniVersion": "1.0.0", "type": "macvlan", "master": "other0"}))
			r.onHost(delLAN)
			r.awaitLoss("again when lan0 is back on the node")
			r.onHost(strings.Replace(addMaster, "lan0 up", "lan0", 1))
			r.onHost("ip link set lan0 up")
			r.awaitRepair(2)
			r.awaitMetric("weft_interface_losses_total 2")

			r.server.Delete("network-attachment-definitions", "default", "lan")
			r.kill()
			r.onHost(delLAN + "; " + addMaster)
			r.startReady()
			r.awaitRepair(3)
			if n := r.count("FailedAddInterface"); n > 0 {
				t.Errorf("%d repairs failed, want none", n)
			}

			// A master that never returns does not block the pod's deletion.
			r.onHost(delLAN)
			r.awaitLoss("lan0 was deleted")
			if ipamType == "weft-ipam" {
				r.awaitHolder(lowAddress, "p")
			} else if r.read(filepath.Join(r.dir, "ipam/lan/10.9.0.2")) == "" {
				t.Error("host-local has released the address of the lost interface")
			}
			r.del("p")
			r.awaitHolder(lowAddress, "")
			r.awaitMetric("weft_lost_interfaces 0")
			if owner := r.read(filepath.Join(r.dir, "ipam/lan/10.9.0.2")); owner != "" {
				t.Errorf("after DEL, host-local still reserves the address for %q", owner)
			}
			r.wantClean()
		})
	}
}

func TestLostVethAndBridgeAreRepaired(t *testing.T) {
	r := newLossRig(t, "bridge", "host-local")
	r.attach()
	r.onHost("ip link del $(ip -o link show master lan0 | grep -oE 'veth[0-9a-f]+')")
	r.awaitRepair(1)
	r.onHost(delLAN)
	r.awaitLoss("is no longer a port of bridge lan0")
	r.onHost(addBridge) // fails if a repair has created the bridge
	r.awaitRepair(2)
}

// The bridge has no uplink, which is not a fault of its pods.
func TestFaultsOfTheHostsVethAreReportedUntilTheRemedyIsApplied(t *testing.T) {
	r := newLossRig(t, "bridge", "weft-ipam")
	r.attach()
	t.Cleanup(func() { r.onHost("ip link del other0") })
	veth := strings.TrimSpace(r.run("sh", "-ec", "ip link add other0 up type bridge; ip -o link show master lan0 | grep -oE 'veth[0-9a-f]+'"))
	for i, c := range []struct{ breaks, text, remedy string }{
		{"down", "is down", "up"},
		{"master other0", "is a port of other0 instead of bridge lan0", "master lan0"},
	} {
		r.onHost("ip link set " + veth + " " + c.breaks)
		r.awaitEvent("Warning HostLinkDown network default/lan, interface net1: the node's link " + veth + " " + c.text)
		r.awaitEvent("run: ip link set " + veth + " " + c.remedy)
		r.onHost("ip link set " + veth + " " + c.remedy)
		r.await("HostLinkUp", func() bool { return r.count("HostLinkUp") == i+1 })
		r.awaitRepair(0)
	}
	if n := r.count("BridgeWithoutUplink") + r.count("InterfaceLost"); n > 0 {
		t.Errorf("the events are %+v, want no other warning", r.server.Events("default"))
	}
}

func TestLossIsOnlyReportedIfWeftCannotRepairIt(t *testing.T) {
	editPod := func(old, edited string) func(*lossRig) {
		return func(r *lossRig) { r.server.Apply(strings.Replace(r.pod("p", "lan"), old, edited+","+old, 1)) }
	}

	for remedy, prepare := range map[string]func(*lossRig){
		"Recreate the pod, or enable cni.hotPlug": func(r *lossRig) { r.set("hotPlug", false) },
		"whether the plugin vendor can run again safely": func(r *lossRig) {
			r.onHost("ln -s " + filepath.Join(binaries.Plugins(r.t), "tuning") + " " + filepath.Join(r.binDir(), "vendor"))
			ipam := map[string]any{"type": "host-local", "subnet": "10.9.0.0/24", "dataDir": filepath.Join(r.dir, "ipam")}
			r.server.Apply(r.nad("lan", map[string]any{"cniVersion": "1.0.0", "plugins": []any{
				map[string]any{"type": "macvlan", "master": "lan0", "ipam": ipam}, map[string]any{"type": "vendor", "dataDir": r.dir},
			}}))
		},
		"Restart or migrate the VM.":     editPod(`"uid":`, `"labels":{"kubevirt.io":"virt-launcher"}`),
		"is privileged or has NET_ADMIN": editPod(`"nodeName":`, `"initContainers":[{"name":"c","securityContext":{"capabilities":{"add":["NET_ADMIN"]}}}]`),
	} {
		t.Run(remedy, func(t *testing.T) {
			r := newLossRig(t, "macvlan", "host-local")
			prepare(r)
			r.attach()

			r.onHost(delLAN + "; " + addMaster)
			r.awaitLoss(remedy)
			r.stop()

			added := r.count("AddedInterface")
			r.startReady()
			r.await("the next agent to report the loss", func() bool { return r.count("InterfaceLost") == 2 })

			pods, err := r.debug().Pods(t.Context(), "", "")
			if err != nil || !strings.Contains(r.json(pods), "the interface is lost") {
				t.Errorf("the debug socket shows %s, %v; want the loss", r.json(pods), err)
			}
			r.stop()
			if r.net1() != "" || len(r.status("p")) != 1 || r.count("AddedInterface") != added {
				t.Errorf("net1 has %q and the events are %+v; want it to stay lost and out of network-status", r.net1(), r.server.Events("default"))
			}
		})
	}
}

func TestStackedNetworksAreLostTogether(t *testing.T) {
	r := newLossRig(t, "macvlan", "host-local")
	r.server.Apply(r.nad("upper", map[string]any{"cniVersion": "1.0.0", "type": "macvlan", "master": "net1", "linkInContainer": true}))
	r.server.Apply(r.pod("p", "lan,upper"))
	r.startReady()
	r.add("p", "lan,upper")
	r.onHost(delLAN + "; " + addMaster)
	r.awaitEvent("InterfaceLost network default/upper, interface net2")
	r.awaitEvent("built on each other")
	r.await("network-status to list only eth0", func() bool { return len(r.status("p")) == 1 })
	if r.stop(); r.net1() != "" {
		t.Errorf("net1 has %q, want it to stay lost", r.net1())
	}
}

// wantNoLoss restarts the agent, which checks the links before it writes network-status.
func (r *lossRig) wantNoLoss() {
	r.t.Helper()
	r.stop()
	r.server.Annotate("default", "p", statusKey, "")
	r.startReady()
	r.await("network-status to list net1", func() bool { return len(r.status("p")) == 2 })
	if r.stop(); r.count("InterfaceLost") > 0 {
		r.t.Errorf("the events are %+v, want no loss", r.server.Events("default"))
	}
}

// The record has the index of the outer machine's NIC, as those of version 0.3.0 do.
func TestMasterThatIsAMacvlanOfAnotherMachineIsNoLoss(t *testing.T) {
	r := newLossRig(t, "macvlan", "host-local")
	r.onHost(delLAN)
	r.run("nsenter", "--net="+kerneltest.Netns(t).Path(), "sh", "-ec",
		"ip link add nic index 7777 up type veth peer name wire; ip link set wire up; ip link add lan0 link nic netns "+strconv.Itoa(os.Getpid())+" type macvlan")
	r.onHost("ip link set lan0 up")
	r.attach()
	r.wantNoLoss()
}

func TestLossDetectionCanBeTurnedOff(t *testing.T) {
	r := newLossRig(t, "macvlan", "host-local")
	r.set("detectLostInterfaces", false)
	r.attach()
	r.onHost(delLAN + "; " + addMaster)
	if r.wantNoLoss(); r.net1() != "" {
		t.Errorf("net1 has %q, want no repair", r.net1())
	}
}

// The loss of the other pod's interface shows that the agent has seen the earlier changes.
func TestDeliberateChangesAreNotLosses(t *testing.T) {
	r := newLossRig(t, "bridge", "host-local")
	r.server.Apply(r.pod("p", "lan,lan,lan,lan") + "\n---\n" + r.pod("ended", "lan") + "\n---\n" + r.pod("other", "lan"))
	r.startReady()
	r.add("p", "lan,lan,lan,lan")
	r.inPod(`ip link set net1 down; ip link set net1 name data; ip link add own type bridge; ip link set net2 master own
		ip link set net3 netns ` + kerneltest.Netns(t).Path())
	r.server.Annotate("default", "p", networksKey, "lan,lan,lan")
	r.await("net4 to be detached", func() bool { return !strings.Contains(r.inPod("ip link"), "net4") })
	r.netns = kerneltest.Netns(t).Path()
	r.add("ended", "lan")
	r.del("ended")
	r.add("other", "lan")
	r.inPod("ip link del net1")
	r.awaitEvent("InterfaceRestored")
	for _, e := range r.server.Events("default") {
		if e.Pod != "other" && e.Reason == "InterfaceLost" {
			t.Errorf("unexpected event %+v", e)
		}
	}
	if got := r.status("p"); len(got) != 4 {
		t.Errorf("network-status is %q, want eth0 and net1 to net3", got)
	}
}

func TestInterfaceAttachedByAnOlderVersionIsRepaired(t *testing.T) {
	for plugin, add := range map[string]string{"macvlan": addMaster, "bridge": addBridge} {
		t.Run(plugin, func(t *testing.T) {
			r := newLossRig(t, plugin, "host-local")
			r.attach()
			r.stop()
			r.forgetLinks("cid-p-eth0")
			r.server.Annotate("default", "p", statusKey, "")
			r.startReady()
			r.await("the first check of the links", func() bool { return len(r.status("p")) == 2 })
			r.onHost(delLAN + "; " + add)
			r.awaitRepair(1)
		})
	}
}

// forgetLinks rewrites a record as version 0.2.0 wrote it, without the identity of the links.
func (r *lossRig) forgetLinks(key journal.Key) {
	r.t.Helper()
	store, err := journal.Open(filepath.Join(r.dir, "state", "attachments"), record.Kind)
	if err != nil {
		r.t.Fatal(err)
	}
	defer store.Close()
	rec, err := store.Acquire(r.t.Context(), key)
	if err != nil {
		r.t.Fatal(err)
	}
	defer rec.Close()
	phases := slices.Clone(rec.State().Phases)
	err = rec.Begin(rec.State().Intents[0])
	for i := 0; err == nil && i < len(phases); i++ {
		phases[i].Link = nil
		err = rec.Append(phases[i])
	}
	if err != nil {
		r.t.Fatal(err)
	}
}
