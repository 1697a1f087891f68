// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/eventually"
)

type role string

const (
	peer role = "peer"
	twin role = "twin"
)

type outcome string

const (
	pass   outcome = "pass"
	drop   outcome = "drop"
	noPath outcome = "no path"
)

// verdict matches the first line of explain traffic, which is about IPv4.
type verdict string

const (
	allowed        verdict = `: allowed\n`
	allowedUnless  verdict = `: allowed, unless y/twin\d+ has the same address`
	allowedAsPeer  verdict = `: allowed, although only because y/twin\d+ has the address of the allowed peer x/web\d+\n`
	denied         verdict = `: DENIED\n`
	deniedAlthough verdict = `: DENIED, although y/twin\d+ has the address of the allowed peer x/web\d+\n`
	deniedUnless   verdict = `: DENIED, unless x/db\d+ takes y/twin\d+ for the allowed peer x/web\d+,`
	noSuchPod      verdict = `not found`
)

const (
	guardedPort = 80
	openPort    = 81
	closedPort  = 90
)

// row runs one situation. Its number is in all its names and addresses.
type row struct {
	*cluster
	situation
	t      *testing.T
	number int
}

func (r *row) name(prefix string) string { return fmt.Sprint(prefix, r.number) }

// build returns db and the pod that talks to it.
func (r *row) build() (db, other *pod) {
	r.addLinks()
	networks := "x/" + r.name("net")
	if r.peer.nad == listedCopy || r.twin.nad == listedCopy || r.twin.nad == listedApart {
		networks += ", y/" + r.name("net")
	}
	r.api.Apply(fmt.Sprintf(`{kind: MultiNetworkPolicy, metadata: {namespace: x, name: %s, annotations: {k8s.v1.cni.cncf.io/policy-for: %q}},
  spec: {podSelector: {matchLabels: {app: %[1]s}}, policyTypes: [Ingress, Egress],
    ingress: [{from: &web [{podSelector: {matchLabels: {app: %[3]s}}}], ports: &guarded [{protocol: UDP, port: %d}]}, &open {ports: [{protocol: UDP, port: %d}]}],
    egress: [{to: *web, ports: *guarded}, *open]}}`, r.name("db"), networks, r.name("web"), guardedPort, openPort))
	if r.twin.state != cut {
		db = r.newPod("x", "db", "db", 2, here)
	}
	if r.twin != nobody { // the other one is silent, so that no race for ARP decides
		silent := r.create(map[role]role{peer: twin, twin: peer}[r.probe])
		_ = silent.netns.run(exec.Command("ip", "address", "flush", "dev", "net1")) // it may have no link
	}
	if db == nil {
		db = r.newPod("x", "db", "db", 2, here)
	}
	return db, r.create(r.probe)
}

func (r *row) create(who role) *pod {
	switch {
	case who == peer:
		return r.newPod("x", "web", "web", 3, r.peer)
	case r.twin.isAllowed:
		return r.newPod("x", "twin", "web", 3, r.twin)
	}
	return r.newPod("y", "twin", "guest", 3, r.twin)
}

// checkPackets probes both directions and IP families.
func (r *row) checkPackets(db, other *pod) {
	db.netns.ip(r.t, "neighbour flush all")
	// Once the address of a last peer passes, the filter reflects the earlier ones too.
	last := r.newPod("x", "last", "web", 9, there.is(restored))
	other.netns.ip(r.t, "address add %s/32 dev net1", last.ips[0])
	last.netns = other.netns
	r.await(last, db, 0, guardedPort, pass)
	for family := range db.ips {
		r.await(other, db, family, guardedPort, r.packets)
		r.await(db, other, family, guardedPort, r.packets)
	}
	r.await(other, db, 0, closedPort, drop)
	r.await(db, other, 0, closedPort, drop)
}

func (r *row) await(from, to *pod, family int, port uint16, want outcome) {
	r.t.Helper()
	eventually.NoError(r.t, "the packets", func() error {
		if got := r.send(from, to, family, port); got != want {
			return fmt.Errorf("from %s (%s) to port %d of %s: got %s, want %s", from, from.ips[family], port, to, got, want)
		}
		return nil
	})
}

// send sends a packet. A second one to the open port shows when the first would have arrived.
func (r *row) send(from, to *pod, family int, port uint16) outcome {
	sender := from.listen(family, 0)
	defer sender.Close()
	probed := to.listen(family, port)
	defer probed.Close()
	open := to.listen(family, openPort)
	defer open.Close()
	sender.WriteTo([]byte{0}, probed.LocalAddr()) // an egress rule makes it fail
	sender.WriteTo([]byte{0}, open.LocalAddr())
	switch {
	case !arrives(open, time.Second):
		return noPath
	case arrives(probed, 20*time.Millisecond):
		return pass
	}
	return drop
}

func arrives(conn *net.UDPConn, wait time.Duration) bool {
	conn.SetReadDeadline(time.Now().Add(wait))
	_, err := conn.Read(make([]byte, 1))
	return err == nil
}

func (p *pod) listen(family int, port uint16) (conn *net.UDPConn) {
	eventually.NoError(p.r.t, "a usable address and port", func() error {
		return p.netns.do(func() (err error) {
			conn, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(p.ips[family], port)))
			return err
		})
	})
	return conn
}

func (r *row) checkVerdict(from, to *pod) {
	want := regexp.MustCompile(`^.*` + string(r.says))
	eventually.NoError(r.t, "the verdict", func() error {
		out, _ := exec.Command(filepath.Join(r.weft, "weft"), "explain", "traffic", from.String(), to.String(),
			"--port", fmt.Sprint(guardedPort, "/udp"), "--kubeconfig", r.kubeconfig).CombinedOutput()
		if !want.Match(out) {
			return fmt.Errorf("explain traffic printed\n%swant %s", out, want)
		}
		return nil
	})
}
