// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/cni/protocol/apply"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// lost describes an interface as the agent would.
func (f *realFixture) lost(ifName string) apply.Lost {
	f.t.Helper()
	s, err := record.Decode(f.journaled(), journal.BootID())
	if err != nil {
		f.t.Fatal(err)
	}
	i := slices.IndexFunc(s.Attachments, func(a record.Attachment) bool { return a.IfName == ifName })
	return apply.Lost{IfName: ifName, Index: s.Attachments[i].Link.Index}
}

// repair checks that a repair fails with this text, or succeeds if it is empty.
func (f *realFixture) repair(lost apply.Lost, want apply.Outcome, failure string) {
	f.t.Helper()
	res := f.wantOutcome(f.applyCommandFor(apply.Request{
		Version: apply.Version,
		Task:    apply.Repair,
		Conf:    []byte(f.json(f.conf)),
		Key:     "cid1-eth0",
		Begun:   f.begun(),
		Lost:    lost,
	}), want)
	if got := strings.Join(res.Failed, "; "); (got == "") != (failure == "") || !strings.Contains(got, failure) {
		f.t.Fatalf("the repair of %s failed with %q, want %q", lost.IfName, got, failure)
	}
}

// interfaces lists the pod's links with their MACs and addresses.
func (f *trafficFixture) interfaces() string {
	return f.sh(f.ns, `{ ip -br link; ip -br address show scope global; } | sed -E 's/@[^ ]*//; s/ +(UP|DOWN|UNKNOWN|LOWERLAYERDOWN) +/ /; s/ *<.*//; s/ +/ /g' | sort`)
}

// listPodCIDR adds the pod CIDR to clusterRoutes. A pod that has lost its default route can answer other
// nodes' pods only then, because the kernel needs a route before nftables can recognize a reply.
func (f *trafficFixture) listPodCIDR() {
	f.conf["clusterRoutes"] = []string{"10.96.0.0/12", "fd96::/108", "10.1.0.0/16", "fd01::/48"}
}

// withinCluster omits the connections of outside clients, which pause while the pod has no default route.
func withinCluster(open []net.Conn) []net.Conn {
	return slices.DeleteFunc(slices.Clone(open), func(c net.Conn) bool {
		host, _, _ := net.SplitHostPort(c.LocalAddr().String())
		return host == outsideAddrs()[0] || host == outsideAddrs()[1]
	})
}

func TestRepairRestoresAddressesAndRoutesAndKeepsThePrimaryNetwork(t *testing.T) {
	for name, tt := range captures() {
		t.Run(name, func(t *testing.T) {
			f := newTraffic(t, "bridge")
			if tt.asked == asksDefault {
				f.listPodCIDR()
			}
			f.agent.Ask(tt.asked)
			f.ok("ADD")
			f.connect(f.primaryFlows())
			// A probe's source address is on the link that is recreated.
			open := f.connect(f.primaryFlows()[2:])
			before := f.interfaces() + f.routing()
			f.sh(f.host, "ip link del lan0")
			if tt.asked == asksDefault {
				f.wantAlive(withinCluster(open))
			} else {
				f.wantAlive(open)
			}
			f.createLAN()
			f.repair(f.lost("net1"), apply.Done, "")
			f.wantAlive(open)
			f.connect(f.primaryFlows())
			f.connect(flows("the secondary network", f.ns, dualStack{}, tt.reaches))
			if diff := cmp.Diff(before, f.interfaces()+f.routing()); diff != "" {
				t.Errorf("links and routes after the repair (-want +got):\n%s", diff)
			}
		})
	}
}

// The pod has no default route while its owner is lost, so only Weft's table still holds the primary one.
func TestHotPlugDuringALossKeepsThePrimaryNetwork(t *testing.T) {
	f := newTraffic(t, "bridge")
	f.listPodCIDR()
	f.agent.Network("extra", `{"cniVersion":"1.0.0","name":"extra","type":"macvlan","master":"pods0"}`)
	f.ok("ADD")
	plain := f.routing()
	f.hotPlug(f.agent, asksDefault, 0)
	open := f.connect(f.primaryFlows()[2:])
	f.sh(f.host, "ip link del lan0")
	f.hotPlug(f.agent, strings.Replace(asksDefault, "}]", `},{"name":"extra"}]`, 1), 0)
	f.wantAlive(withinCluster(open))
	f.createLAN()
	f.repair(f.lost("net1"), apply.Done, "")
	f.wantAlive(open)
	f.connect(f.primaryFlows())
	f.wantDefaults("198.51.100.1 net1", "2001:db8:1::1 net1")

	f.sh(f.host, "ip link del lan0")
	f.hotPlug(f.agent, "", 0)
	f.createLAN()
	if diff := cmp.Diff(plain, f.routing()); diff != "" {
		t.Errorf("routing after detaching the lost network (-want +got):\n%s", diff)
	}
}

func TestRepairLeavesTheDefaultRouteToItsOwner(t *testing.T) {
	f := newTraffic(t, "bridge")
	gateway := f.bridge("gateway", "br2", "10.2.0.0/24", "fd02::/64")
	gateway["isDefaultGateway"] = true // the plugin adds default routes at every ADD
	delete(gateway["ipam"].(map[string]any), "routes")
	f.agent.Network("gateway", f.json(gateway))
	f.agent.Ask(strings.Replace(asksDefault, "[", `[{"name":"gateway"},`, 1))
	f.ok("ADD")
	f.sh(f.ns, "ip link del net1")
	f.repair(f.lost("net1"), apply.Done, "")
	f.wantDefaults("198.51.100.1 net2", "2001:db8:1::1 net2")
}

func TestFailedRepairKeepsTheAddressAndCanBeRepeated(t *testing.T) {
	f := newTraffic(t, "bridge")
	f.agent.Network("chain", fmt.Sprintf(`{"cniVersion":"1.0.0","name":"chain","plugins":[{"type":"macvlan","master":"lan0",
		"ipam":{"type":"host-local","subnet":"198.51.100.0/24","dataDir":%q}},{"type":"tuning","mtu":1400,"dataDir":%q}]}`, f.leases(), t.TempDir()))
	f.agent.Ask("chain")
	f.ok("ADD")
	before := f.interfaces()
	lost := f.lost("net1")
	f.sh(f.host, "ip link del lan0")
	f.repair(lost, apply.Done, "Link not found")
	f.createLAN()
	f.sh(f.host, "ip link set lan0 mtu 1300")
	f.repair(lost, apply.Done, "tuning")
	if _, left := f.link("net1"); left || !slices.Contains(f.files(f.leases()+"/chain"), "198.51.100.2") {
		t.Fatalf("want no net1 and a reserved address, got the reservations %q and:\n%s", f.files(f.leases()+"/chain"), f.interfaces())
	}
	f.sh(f.host, "ip link set lan0 mtu 1500")
	f.repair(lost, apply.Done, "")
	f.repair(lost, apply.Kept, "") // the agent's view may lag
	if link, _ := f.link("net1"); link.MTU != 1400 || f.interfaces() != before {
		t.Errorf("net1 has MTU %d, want 1400; links:\n%swant:\n%s", link.MTU, f.interfaces(), before)
	}
	f.ok("DEL")
	f.wantGone()
	f.sh(f.ns, "ip link add eth0 type bridge") // for the fixture's cleanup
}

func TestRepairChangesNothingThatThePodArranged(t *testing.T) {
	const arranged = "renamed, moved or built on it"
	for name, tt := range map[string]struct {
		script, want string
		unbridged    bool
	}{
		"renamed":              {"ip link set net1 down; ip link set net1 name data", arranged, true},
		"enslaved":             {"ip link add own type bridge; ip link set net1 master own", arranged, true},
		"under a macvlan":      {"ip link add own link net1 type macvlan", arranged, true},
		"moved":                {"ip link set net1 netns OTHER", arranged, true},
		"replaced by its own":  {"ip link del net1; ip link add net1 type bridge", "its own interface with this name (kind bridge)", false},
		"a port of its bridge": {"ip link add own type bridge; ip link set net1 master own; ip link del net1", "a port of the pod's own bridge own", false},
		"not lost but renamed": {"ip link set net1 down; ip link set net1 name data", "it still exists", false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newTraffic(t, "bridge")
			f.agent.Network("neta", f.json(f.bridge("neta", "br2", "10.2.0.0/24")))
			f.agent.Ask("neta")
			f.ok("ADD")
			f.sh(f.ns, strings.Replace(tt.script, "OTHER", kerneltest.Netns(t).Path(), 1))
			before := f.interfaces()
			lost := f.lost("net1")
			lost.Unbridged = tt.unbridged
			f.repair(lost, apply.Done, tt.want)
			if diff := cmp.Diff(before, f.interfaces()); diff != "" {
				t.Errorf("links (-want +got):\n%s", diff)
			}
		})
	}
}

// The chained plugin is tuning under a name that Weft does not know.
func TestRepairLeavesUnknownPluginsAlone(t *testing.T) {
	f := newTraffic(t, "bridge")
	f.installAs("vendor", "tuning")
	f.agent.Network("chain", fmt.Sprintf(`{"cniVersion":"1.0.0","name":"chain","plugins":[{"type":"macvlan","master":"lan0",
		"ipam":{"type":"host-local","subnet":"198.51.100.0/24","dataDir":%q}},{"type":"vendor","dataDir":%q}]}`, f.leases(), t.TempDir()))
	f.agent.Ask("chain")
	f.ok("ADD")
	f.sh(f.ns, "ip link del net1")
	f.repair(f.lost("net1"), apply.Done, "whether the plugin vendor can run again safely")
	if _, restored := f.link("net1"); restored {
		t.Error("net1 exists, want it to stay lost")
	}
	f.ok("DEL")
	f.wantGone()
	f.sh(f.ns, "ip link add eth0 type bridge") // for the fixture's cleanup
}
