// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
)

// routeRig attaches one pod after another with real plugins, also for the primary network. Its host links are
// lan0 and lan1, which are the ends of a veth.
type routeRig struct {
	*lossRig
	pods int
}

// Duplicate address detection would delay each ADD by a second or two.
const withoutDAD = "echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad"

func newRouteRig(t *testing.T, plugins string, dualStack bool) *routeRig {
	t.Helper()
	r := &routeRig{lossRig: newLossRig(t, "macvlan", "weft-ipam")}
	for _, name := range []string{"macvlan", "bridge", "ptp", "host-local", "static", "sbr"} {
		os.Remove(filepath.Join(r.binDir(), name))
		if err := os.Symlink(filepath.Join(plugins, name), filepath.Join(r.binDir(), name)); err != nil {
			t.Fatal(err)
		}
	}
	r.onHost("ip address flush dev lan1; ip link add primary0 up type veth peer name primary1; ip link set primary1 up")
	forwarding := "/proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv6/conf/all/forwarding" // bridge and ptp set them
	for path := range strings.FieldsSeq(forwarding) {
		before := r.read(path)
		t.Cleanup(func() { r.write(path, before) })
	}
	t.Cleanup(func() { r.onHost("ip link del primary0; ip link del routes0 || true") })
	addresses := `{"address":"10.1.0.5/24","gateway":"10.1.0.1"}`
	routes := `{"dst":"0.0.0.0/0"}`
	if dualStack {
		addresses += `,{"address":"fd01::5/64"}`
		routes += `,{"dst":"::/0","gw":"fd01::1"}`
	}
	r.write(filepath.Join(r.confDir(), "10-primary.conflist"), `{"cniVersion":"1.0.0","name":"primary","plugins":[{"type":"macvlan",
		"master":"primary0","ipam":{"type":"static","addresses":[`+addresses+`],"routes":[`+routes+`]}}]}`)
	r.startReady()
	return r
}

// withEachPluginVersion runs a test with the plugins that Weft ships, and with Debian's 1.1.1.
func withEachPluginVersion(t *testing.T, test func(t *testing.T, plugins string)) {
	t.Helper()
	t.Run("current", func(t *testing.T) { test(t, binaries.Plugins(t)) })
	t.Run("debian", func(t *testing.T) {
		const dir = "/usr/lib/cni"
		if _, err := os.Stat(dir + "/sbr"); err != nil {
			t.Skip("containernetworking-plugins is not installed")
		}
		test(t, dir)
	})
}

// routedNetwork holds the JSON of a NAD's plugins, and further keys of the pod's request for it.
type routedNetwork struct{ plugins, request string }

// routedPod has its first network on net1.
type routedPod struct {
	name, network string
	ns            *kernel.Netns
	// planned has the manifests that a user writes, and running also has the pod's status.
	planned, running string
}

// startPod returns the error of ADD. The caller deletes the pod in either case.
func (r *routeRig) startPod(networks ...routedNetwork) (*routedPod, error) {
	r.t.Helper()
	r.pods++
	p := &routedPod{name: fmt.Sprint("p", r.pods), ns: kerneltest.Netns(r.t)}
	p.network = "default/" + p.name + "-0"

	var nads, requests []string
	for i, n := range networks {
		name := fmt.Sprint(p.name, "-", i)
		plugins := strings.NewReplacer("$DIR", r.dir, "$NAME", name).Replace(n.plugins)
		nads = append(nads, r.nad(name, json.RawMessage(`{"cniVersion":"1.0.0","plugins":[`+plugins+`]}`)))
		requests = append(requests, fmt.Sprintf(`{"name":%q%s}`, name, n.request))
	}
	annotation := "[" + strings.Join(requests, ",") + "]"
	before := strings.Join(nads, "\n---\n") + "\n---\n"
	p.planned = before + r.pod(p.name, annotation)
	r.server.Apply(p.planned)

	r.netns = p.ns.Path()
	r.inPod(withoutDAD)
	if code, out := r.cni("ADD", p.name, podAnnotations(annotation)); code != 0 {
		return p, fmt.Errorf("ADD of %s: %s", p.planned, out)
	}
	r.await("network-status", func() bool { return len(r.status(p.name)) > 1 })

	var podIPs []string
	for _, a := range r.addressesOf(p, "eth0") {
		podIPs = append(podIPs, fmt.Sprintf("{ip: %q}", a.Addr()))
	}
	p.running = before + fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: %s, annotations: {%s: %q, %s: %q}}\n"+
		"spec: {nodeName: n1}\nstatus: {hostIPs: [{ip: %s}], podIPs: [%s]}\n",
		p.name, networksKey, annotation, statusKey, r.server.Annotation("default", p.name, statusKey), routeNodeIP, strings.Join(podIPs, ","))
	return p, nil
}

const routeNodeIP = "10.9.0.11"

// addressesOf reads the global addresses of a pod's link from the kernel.
func (r *routeRig) addressesOf(p *routedPod, name string) (all []netip.Prefix) {
	r.t.Helper()
	links, err := p.ns.Links()
	if err != nil {
		r.t.Fatal(err)
	}
	for _, l := range links {
		for _, a := range l.Addrs {
			if l.Name == name && a.Addr().IsGlobalUnicast() {
				all = append(all, a)
			}
		}
	}
	return all
}

// listen opens a UDP socket, which is bound to a link unless that is "".
func (r *routeRig) listen(ns *kernel.Netns, link string, ip netip.Addr) *net.UDPConn {
	r.t.Helper()
	conn, err := ns.ListenUDP(r.t.Context(), link, netip.AddrPortFrom(ip, 0))
	if err != nil {
		r.t.Fatal(err)
	}
	return conn
}

func boundTo(conn *net.UDPConn) netip.AddrPort { return conn.LocalAddr().(*net.UDPAddr).AddrPort() }

func wildcardLike(ip netip.Addr) netip.Addr { return netip.PrefixFrom(ip, 0).Masked().Addr() }
