// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/test/binaries"
)

// policyRig is a lossRig whose pod has 10.9.0.1 on the networks lan and lan2. Other hosts have 10.9.0.254, which
// is the pod web on another node, and 10.9.0.253.
type policyRig struct {
	*lossRig
	sockets map[string]*net.UDPConn // by address and port
	senders string                  // the network namespace of the other hosts
	address string                  // of the pod that reaches probes
}

const (
	web, stranger = "10.9.0.254", "10.9.0.253"
	// fromWeb lets web reach any port, and everyone port 7, on which a probe ends.
	fromWeb    = "ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}, {ports: [{protocol: UDP, port: 7}]}]"
	onlyProbes = "ingress: [{ports: [{protocol: UDP, port: 7}]}]"
	addHosts   = "ip address add " + stranger + "/24 dev lan1"
)

func newPolicyRig(t testing.TB) *policyRig {
	t.Helper()
	r := &policyRig{lossRig: newLossRig(t, "macvlan", "host-local"), sockets: map[string]*net.UDPConn{}, senders: "/proc/thread-self/ns/net", address: "10.9.0.1"}
	r.config["policy"] = map[string]any{"enabled": true}
	if err := os.Symlink(filepath.Join(binaries.Plugins(t), "static"), filepath.Join(r.binDir(), "static")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"lan", "lan2"} {
		r.server.Apply(r.nad(name, map[string]any{
			"cniVersion": "1.0.0", "type": "macvlan", "master": "lan0", "mac": "02:00:00:00:09:01",
			"ipam": map[string]any{"type": "static", "addresses": []any{map[string]any{"address": "10.9.0.1/24"}}},
		}))
	}
	r.onHost(addHosts)
	r.putPeer("default", "web", web)
	return r
}

func (r *policyRig) putPeer(namespace, name string, ips ...string) {
	r.server.Apply(fmt.Sprintf(`{kind: Pod, spec: {nodeName: n2}, metadata: {namespace: %s, name: %q, uid: uid-%[2]s, labels: {app: web, instance: %[2]q},
  annotations: {%s: default/lan, %s: '[{"name": "default/lan", "ips": %s}]'}}}`, namespace, name, networksKey, statusKey, r.json(ips)))
}

func (r *policyRig) putPolicy(namespace, networks, spec string) {
	r.server.Apply(fmt.Sprintf("kind: MultiNetworkPolicy\nmetadata: {name: p, namespace: %s, annotations: {k8s.v1.cni.cncf.io/policy-for: %q}}\nspec: {%s}", namespace, networks, spec))
}

func (r *policyRig) socket(netns, address string) *net.UDPConn {
	r.t.Helper()
	if r.sockets[netns+address] == nil {
		ns, err := kernel.OpenNetns(netns)
		if err != nil {
			r.t.Fatal(err)
		}
		defer ns.Close()
		conn, err := ns.ListenUDP(r.t.Context(), "", netip.MustParseAddrPort(address))
		if err != nil {
			r.t.Fatal(err)
		}
		r.t.Cleanup(func() { conn.Close() })
		r.sockets[netns+address] = conn
	}
	return r.sockets[netns+address]
}

// reaches sends a packet to port 80 of the pod. A second one to port 7 shows when the first would have arrived.
func (r *policyRig) reaches(from string) bool {
	r.t.Helper()
	probed := r.socket(r.netns, "0.0.0.0:80")
	last := r.socket(r.netns, "0.0.0.0:7")
	sender := r.socket(r.senders, from+":1000")
	nonce := fmt.Append(nil, time.Now().UnixNano())
	arrives := func(conn *net.UDPConn, wait time.Duration) bool {
		conn.SetReadDeadline(time.Now().Add(wait))
		for buffer := make([]byte, 64); ; {
			if n, err := conn.Read(buffer); err != nil || slices.Equal(buffer[:n], nonce) {
				return err == nil
			}
		}
	}
	r.await("a packet to the open port", func() bool {
		for _, to := range []string{r.address + ":80", r.address + ":7"} {
			sender.WriteToUDPAddrPort(nonce, netip.MustParseAddrPort(to))
		}
		return arrives(last, 200*time.Millisecond)
	})
	return arrives(probed, 20*time.Millisecond)
}

// want checks at once who reaches the pod.
func (r *policyRig) want(when string, hosts ...string) {
	r.t.Helper()
	for _, host := range []string{web, stranger} {
		if got := r.reaches(host); got != slices.Contains(hosts, host) {
			r.t.Fatalf("%s: %s reaches the pod: %t, want only %q to", when, host, got, hosts)
		}
	}
}

func (r *policyRig) awaitOnly(when string, hosts ...string) {
	r.t.Helper()
	r.await(fmt.Sprintf("only %q to reach the pod %s", hosts, when), func() bool {
		return r.reaches(web) == slices.Contains(hosts, web) && r.reaches(stranger) == slices.Contains(hosts, stranger)
	})
}

// wrapPlugin makes macvlan's ADD fail unless the pod already has rules for the link.
func (r *policyRig) wrapPlugin() {
	nft, err := exec.LookPath("nft")
	if err != nil {
		r.t.Skip("nft is not installed")
	}
	os.Remove(filepath.Join(r.binDir(), "macvlan"))
	r.plugin("macvlan", fmt.Sprintf("PATH=%s\n[ $CNI_COMMAND != ADD ] || nsenter --net=$CNI_NETNS %s list chain inet weft-policy $CNI_IFNAME-in >&2 || exit\nexec %s/macvlan",
		os.Getenv("PATH"), nft, binaries.Plugins(r.t)))
}

func TestRulesPrecedeEveryLink(t *testing.T) {
	r := newPolicyRig(t)
	r.wrapPlugin()
	r.putPolicy("default", "lan", fromWeb)
	r.server.Apply("kind: MultiNetworkPolicy\nmetadata: {name: q, annotations: {k8s.v1.cni.cncf.io/policy-for: lan2}}\nspec: {" + onlyProbes + "}")
	r.attach()
	r.want("after ADD", web)

	r.onHost(delLAN + "; " + addMaster + "; " + addHosts)
	r.awaitRepair(1)
	r.want("after a repair", web)

	r.server.Annotate("default", "p", networksKey, "lan2@net1")
	r.await("lan2 to replace lan", func() bool { return slices.Contains(r.status("p"), "default/lan2 net1 10.9.0.1") })
	r.want("after another network took the link's name")

	r.server.Annotate("default", "p", networksKey, "lan@other")
	r.await("lan to return", func() bool { return slices.Contains(r.status("p"), "default/lan other 10.9.0.1") })
	r.want("after a hot-plug", web)
}

func TestNetworkOnTheSameSegmentIsNoWayAroundTheRules(t *testing.T) {
	const openMAC = "02:00:00:00:09:02"
	r := newPolicyRig(t)
	r.server.Apply(r.nad("open", map[string]any{
		"cniVersion": "1.0.0", "type": "macvlan", "master": "lan0", "mac": openMAC,
		"ipam": map[string]any{"type": "static", "addresses": []any{map[string]any{"address": "10.9.5.1/24"}}},
	}))
	r.putPolicy("default", "lan", fromWeb)
	r.attach()

	r.server.Annotate("default", "p", networksKey, "lan,open")
	r.await("the second network", func() bool { return slices.Contains(r.status("p"), "default/open net2 10.9.5.1") })
	r.onHost("ip neighbour replace 10.9.0.1 dev lan1 lladdr " + openMAC) // as after an ARP reply from net2

	r.want("through the link without a policy", web)
}

func TestRulesFollowTheCluster(t *testing.T) {
	r := newPolicyRig(t)
	r.attach()
	r.want("without a policy", web, stranger)
	r.putPolicy("other", "default/lan", "ingress: [{ports: [{port: 9999999999}]}]")
	r.putPolicy("default", "lan", fromWeb)
	r.awaitOnly("with a policy, beside an undecodable one", web)
	r.putPeer("default", "web", stranger)
	r.awaitOnly("after the peer's address changed", stranger)

	r.server.Apply("kind: Namespace\nmetadata: {name: team}")
	r.putPeer("team", "web", web)
	r.putPolicy("default", "lan", strings.Replace(fromWeb, "podSelector", "namespaceSelector", 1))
	r.awaitOnly("while no namespace matches")
	if watched := r.watchedNamespaces(); !slices.Equal(watched, []string{"default"}) {
		t.Errorf("the agent has watched the pods of %q, want only those that a rule could match", watched)
	}
	r.server.Apply("kind: Namespace\nmetadata: {name: team, labels: {app: web}}")
	r.awaitOnly("after the namespace got its label", web)

	for i := range 40 {
		r.server.Apply(fmt.Sprintf("kind: Namespace\nmetadata: {name: team%d, labels: {app: web}}", i))
	}
	r.putPeer("team39", "web", stranger)
	r.awaitOnly("with peers in many namespaces", web, stranger)
	if watched := r.watchedNamespaces(); len(watched) > 33 {
		t.Errorf("the agent has watched %d namespaces, want one watch to replace them", len(watched))
	}

	r.putPolicy("default", "lan", "podSelector: {matchLabels: {app: db}}, "+onlyProbes)
	r.server.Apply(strings.Replace(r.pod("p", "lan"), `"name":"p"`, `"labels":{"app":"db"},"name":"p"`, 1))
	r.awaitOnly("after the pod got a label")
}

func (r *policyRig) watchedNamespaces() (all []string) {
	for _, q := range r.server.Requests() {
		if q.Resource == "pods" && q.Verb == "watch" && q.Namespace != "" && !slices.Contains(all, q.Namespace) {
			all = append(all, q.Namespace)
		}
	}
	return all
}

func TestRulesOutlastTheAgentAndTheAPIServer(t *testing.T) {
	r := newPolicyRig(t)
	r.putPolicy("default", "lan", fromWeb)
	r.attach()
	r.kill()
	r.want("without an agent", web)

	r.server.Inject(kubetest.Fault{Resource: "multi-networkpolicies", Status: 403})
	r.startReady()
	running := r.netns
	r.netns = kerneltest.Netns(t).Path()
	r.server.Apply(r.pod("late", "lan"))
	r.addFailsOn("late", "lan", "MultiNetworkPolicies")
	r.server.Apply(r.pod("plain", ""))
	r.add("plain", "")
	r.netns = running
	r.want("while the policies cannot be read", web)

	r.server.Delete("multi-networkpolicies", "default", "p")
	r.server.Heal()
	r.awaitOnly("after the policy was deleted", web, stranger)
}

func (r *policyRig) addFailsOn(pod, networks, text string) {
	r.t.Helper()
	var answer struct {
		Code cnierr.Code
		Msg  string
	}
	_, out := r.cni("ADD", pod, podAnnotations(networks))
	if json.Unmarshal([]byte(out), &answer) != nil || answer.Code != cnierr.TryLater || !strings.Contains(answer.Msg, text) {
		r.t.Fatalf("ADD returned %s, want code 11 and %q", out, text)
	}
}

// The network neta reports a link that the pod does not have, as one with a VFIO device does.
func TestPodThatCannotBeFilteredIsRefusedOrReported(t *testing.T) {
	r := newPolicyRig(t)
	r.server.Apply(r.nad("ovn", r.delegate("ovn-k8s-cni-overlay", "10.3.0.7/24", "cniVersion", "1.0.0")))
	if err := os.Symlink("pb", filepath.Join(r.binDir(), "ovn-k8s-cni-overlay")); err != nil {
		t.Fatal(err)
	}
	r.startReady()
	r.server.Apply(r.pod("early", "neta"))
	r.add("early", "neta")
	r.putPolicy("default", "neta,ovn", "")
	const why = "network default/neta, interface net1: MultiNetworkPolicy default/p selects it, but its traffic bypasses"
	r.awaitEvent("Warning PolicyNotEnforced " + why)
	r.del("early")
	r.server.Apply(r.pod("late", "neta"))
	r.addFailsOn("late", "neta", why)
	r.server.Apply(r.pod("own", "ovn"))
	r.add("own", "ovn")
}

func TestInvalidPolicyIsReportedAndDropsAreCounted(t *testing.T) {
	r := newPolicyRig(t)
	r.putPolicy("default", "lan", strings.Replace(fromWeb, "{podSelector: {matchLabels: {app: web}}}", "{ipBlock: {cidr: 10.9.0.0}}", 1))
	r.attach()
	r.awaitEvent(`Warning InvalidPolicy spec.ingress[0].from[0]: ipBlock: "10.9.0.0" is not a CIDR`)
	r.awaitMetric(`weft_policy_dropped_packets_total{direction="ingress",network="default/lan"} 0`)
	r.want("with an invalid peer")
	out := r.run(filepath.Join(r.weft, "weft"), "explain", "pod", "default/p", "--socket", filepath.Join(r.dir, "run", "debug.sock"))
	var dropped int
	_, line, _ := strings.Cut(out, "net1 is filtered by default/p; ")
	if _, err := fmt.Sscanf(line, "packets dropped: %d ingress, 0 egress", &dropped); err != nil || dropped < 2 {
		t.Fatalf("explain pod printed\n%s\nwant the two probes: %v", out, err)
	}
	sample := fmt.Sprintf(`weft_policy_dropped_packets_total{direction="ingress",network="default/lan"} %d`, dropped)
	r.awaitMetric(sample)

	ended := r.netns
	r.netns = kerneltest.Netns(t).Path()
	r.server.Apply(r.pod("next", "lan"))
	r.inNetns(ended, "ip link set net1 down") // it has the same MAC
	r.add("next", "lan")
	r.netns = ended
	r.del("p")
	r.await("the record's removal", func() bool { return r.node().Counts.Records == 1 })
	r.awaitMetric(sample)
}

func (r *policyRig) inNetns(netns, script string) {
	r.t.Helper()
	r.run("nsenter", "--net="+netns, "sh", "-ec", script)
}

func TestDisabledPolicyCostsNothing(t *testing.T) {
	r := newPolicyRig(t)
	delete(r.config, "policy")
	r.putPolicy("default", "lan", onlyProbes)
	r.attach()
	r.want("with the feature off", web, stranger)
	r.awaitClusterID()
	var ofNamespaces []string
	for _, q := range r.server.Requests() {
		assert.NotEqual(t, "multi-networkpolicies", q.Resource)
		if q.Resource == "namespaces" {
			ofNamespaces = append(ofNamespaces, q.Verb+" "+q.Fields)
		}
		if q.Verb == "watch" {
			assert.Empty(t, q.Namespace)
		}
	}
	assert.Equal(t, []string{"list metadata.name=kube-system"}, ofNamespaces, "only the read of the cluster's ID")
	_, metrics := r.get("/metrics")
	assert.NotContains(t, metrics, `verb="policy"`, "weft-cni sent a policy request")
	assert.NotContains(t, metrics, "weft_policy", "the agent reads counters")
}
