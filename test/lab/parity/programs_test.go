// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/eventually"
)

// This file runs real programs that read every routing table and ignore the rules. Their namespaces lead only to
// the test's own.

// programPod is a pod whose default routes leave the primary network.
type programPod struct {
	workload
	versions int    // 1 for IPv4, 2 for IPv6 too
	only     string // the link of its only default routes; empty if eth0 keeps one
}

func programPods() []programPod {
	return []programPod{
		{workload{name: "own-default-routes", networks: "lan-dual", script: noRoutes +
			"ip route add default via 192.0.2.1; ip route add default via 2001:db8::1"}, 2, "net1"},
		{workload{name: "requested-default-routes", networks: viaVPNDual}, 2, "net1"},
		{workload{name: "default-route-from-ipam", networks: "lan-default"}, 1, ""},
		{workload{
			name: "default-routes-of-openvpn", networks: "lan-dual", script: noRoutes, tunnelEnd: true,
			onNode: host("lan", "192.0.2.22/24", "192.0.2.1") + asInternet + openVPN + `
				openvpn /run/netns/$inner --ifconfig 10.8.0.1 10.8.0.2 --ifconfig-ipv6 fd08::1/64 fd08::2
				openvpn $pod --remote 192.0.2.22 --ifconfig 10.8.0.2 10.8.0.1 --ifconfig-ipv6 fd08::2/64 fd08::1
				for to in 0.0.0.0/0 ::/0; do nsenter --net=$pod ip route add $to dev tun0; done`,
		}, 2, "tun0"},
	}
}

func (c *comparison) comparePrograms(t *testing.T) {
	for _, p := range programPods() {
		t.Run(p.name, func(t *testing.T) {
			c.onNodes(t, []workload{p.workload}, func(n *node, w workload) error { return n.attach(t.Context(), w) })
			c.onNodes(t, []workload{p.workload}, func(n *node, w workload) error { return n.work(t.Context(), w) })

			reference := c.multus
			if asksDefaultRoute(p.workload) { // Multus ignores the request
				reference = c.switchedOff
			}
			programs := map[string]func(*node, *testing.T, programPod) []string{"strongSwan": (*node).runStrongSwan}
			if p.only != "" { // otherwise it uses eth0 with Multus too
				programs["qBittorrent"] = (*node).runQBittorrent
			}

			want := map[string][]string{}
			for name, run := range programs {
				want[name] = run(reference, t, p)
				t.Logf("%s on %s: %q", name, reference.role, want[name])
				if diff := cmp.Diff(want[name], run(c.weft, t, p)); diff != "" {
					t.Errorf("%s (-%s +weft):\n%s", name, reference.role, diff)
				}
			}

			if c.weft.primary.name != "routed" || p.tunnelEnd {
				return
			}
			_, err := c.weft.inPod(t.Context(), p.workload, "ip route add default via $gateway dev eth0 table 9479")
			must(t, err)
			for name, run := range programs {
				got := run(c.weft, t, p)
				t.Logf("%s with a plain copy of the default route: %q", name, got)
				if slices.Equal(got, want[name]) {
					t.Errorf("%s does not notice a plain copy of the default route, so it tests nothing", name)
				}
			}
		})
	}
}

// startProgram runs a script in a namespace, with a /run of its own. The script must end with exec.
func (n *node) startProgram(t *testing.T, name, netns, script string) (stop func()) {
	t.Helper()
	eventually.NoError(t, "duplicate address detection", func() error {
		_, err := n.Exec(t.Context(), "nsenter", "--net="+netns, "sh", "-c", "! ip address show scope global tentative | grep inet6")
		return err
	})
	must(t, n.StartDaemon(name, "/usr/bin/nsenter", "--net="+netns, "unshare", "--mount", "sh", "-ec", "mount -t tmpfs run /run\n"+script))
	return func() { must(t, n.End(t.Context(), name, syscall.SIGKILL)) }
}

func installed(t *testing.T, program string) string {
	t.Helper()
	file, err := exec.LookPath(program)
	if err != nil {
		t.Fatalf("%v; .ci/full shows how to install it", err)
	}
	return file
}

// qBittorrent has its default "any interface", and no way to discover other hosts.
const qBittorrent = `mkdir -p /run/qBittorrent/config; cat >/run/qBittorrent/config/qBittorrent.conf <<'END'
[LegalNotice]
Accepted=true
[BitTorrent]
Session\DHTEnabled=false
Session\LSDEnabled=false
Session\PeXEnabled=false
Session\AnnounceToAllTrackers=true
[Network]
PortForwardingEnabled=false
[Preferences]
Connection\ResolvePeerCountries=false
WebUI\Address=127.0.0.1
WebUI\UseUPnP=false
END
exec %s --profile=/run '%s'`

// runQBittorrent returns by which links and from which addresses the client contacts its trackers and peers.
func (n *node) runQBittorrent(t *testing.T, p programPod) (facts []string) {
	t.Helper()
	ports := map[string]uint16{}
	magnet := []string{"magnet:?xt=urn:btih:" + strings.Repeat("57", 20)}
	for version, hosts := range map[string]string{"IPv4": "203.0.113.%d:%d", "IPv6": "[2001:db8:ff::%d]:%d"} {
		for _, scheme := range []string{"udp", "http"} {
			port := n.nextPort()
			ports[version+" "+scheme+" tracker"] = port
			magnet = append(magnet, fmt.Sprintf("tr=%s://%s/announce", scheme, fmt.Sprintf(hosts, 1, port)))
		}
		port := n.nextPort()
		ports[version+" peers"] = port
		for peer := range 10 { // each gets a random one of the client's sockets
			magnet = append(magnet, "x.pe="+fmt.Sprintf(hosts, 20+peer, port))
		}
	}

	sent, err := n.capture(p.workload)
	must(t, err)
	defer sent.close()
	defer n.startProgram(t, "qbittorrent", n.sandboxes[p.name].NetNS, fmt.Sprintf(qBittorrent, installed(t, "qbittorrent-nox"), strings.Join(magnet, "&")))()
	for what, port := range ports {
		eventually.True(t, fmt.Sprintf("a packet to the %s through %s on %s", what, p.only, n.role), func() bool {
			must(t, sent.read())
			return slices.Contains(sent.links[port], p.only)
		})
	}

	for what, port := range ports {
		facts = append(facts, fmt.Sprintf("%s by %s from %s", what, sent.links[port], sent.sources[port]))
	}
	slices.Sort(facts)
	return facts
}

// charon is strongSwan's daemon with its control socket.
const charon = `echo 'charon {
	load = random nonce aes sha1 sha2 hmac kdf gmp kernel-netlink socket-default vici
	plugins { vici { socket = %s
	} }
	filelog { stderr { default = 1
	} }
}' >/run/strongswan.conf
STRONGSWAN_CONF=/run/strongswan.conf exec %s`

// ikeConnection has no local_addrs, so strongSwan chooses its source. It has no child SA, which needs ESP in the kernel.
const ikeConnection = `connections { vpn {
	remote_addrs = %s
	proposals = aes128-sha256-modp2048
	mobike = no
	local { auth = psk
	}
	remote { auth = psk
	}
} }
secrets { ike { secret = only-for-this-test
} }`

// runStrongSwan returns the address from which the pod establishes an IKE SA with a gateway, for each IP version.
func (n *node) runStrongSwan(t *testing.T, p programPod) (facts []string) {
	t.Helper()
	gateway := wire
	if p.tunnelEnd {
		gateway = p.inner()
	}
	socket := func(role string) string { return "unix:///lab/" + role + ".vici" }
	swanctl := func(role string, args ...string) (string, error) {
		return n.Exec(t.Context(), slices.Concat([]string{installed(t, "swanctl")}, args, []string{"--uri", socket(role)})...)
	}
	load := func(role, remote string) {
		must(t, n.write("/lab/swanctl.conf", fmt.Sprintf(ikeConnection, remote)))
		eventually.NoError(t, "strongSwan as the "+role, func() error {
			_, err := swanctl(role, "--load-all", "--file", "/lab/swanctl.conf")
			return err
		})
	}

	for role, netns := range map[string]string{"gateway": gateway, "client": n.sandboxes[p.name].NetNS} {
		defer n.startProgram(t, "charon-"+role, netns, fmt.Sprintf(charon, socket(role), installed(t, "charon")))()
	}
	load("gateway", "%any")

	remotes := internet()
	for _, remote := range remotes[:p.versions] {
		load("client", remote)
		out, err := swanctl("client", "--initiate", "--ike", "vpn", "--timeout", "30")
		if err != nil {
			t.Errorf("strongSwan on %s does not connect to %s: %v\n%s", n.role, remote, err, out)
		}
		facts = append(facts, regexp.MustCompile(`established between .*`).FindString(out))
	}
	return facts
}
