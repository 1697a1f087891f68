// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

const (
	routerV4, routerV6 = "192.168.1.1", "fd00:76::1"
)

// troubleRig is one node whose link eth1 leads to a LAN with a router.
type troubleRig struct {
	*manualRig
	router netns
}

// The troubleshooting page's example and commands work as written. Each fault that Weft does not notice shows
// inside the pod as the page says, and ends with the page's remedy.
func TestTroubleshootingPage(t *testing.T) {
	needs(t, muchTime)
	r := &troubleRig{manualRig: &manualRig{rig: newRig(t)}, router: newOutside(t)}
	r.sh = lab.NewShell(t, r.ns)
	r.with("ipam")
	r.pullBusybox()
	r.addLAN(r.router, "eth1", routerV4)
	r.router.run(t, "ip address add "+routerV6+"/64 dev eth1 nodad")
	defer r.kubectl("delete", "addressleases", "--all") // a probe reserves the duplicate addresses for an hour
	defer r.kubectl("delete", "pods", "--all")

	r.followExample()
	r.duplicateAddresses()
	r.smallMTU()
	r.noForwarding()
	r.sourceFromSLAAC()
}

// followExample runs the commands of the page's example in order, and waits for the output that each shows.
func (r *troubleRig) followExample() {
	infra := r.otherNamespace()
	r.nadIn(infra, "lan", `{"cniVersion":"1.0.0","type":"macvlan","master":"eth1",
		"ipam":{"type":"static","addresses":[{"address":"192.168.1.240/24"}]}}`)
	r.create("web", "lan")

	const wrappedLine = "\n              "
	inLab := strings.NewReplacer("default/", r.ns+"/", "infra", infra, wrappedLine, " ")
	for _, block := range manual.Section(r.t, "operations/troubleshooting.md", "Example: a pod that does not start").Blocks {
		command, output, _ := strings.Cut(inLab.Replace(block.Text), "\n")
		r.prints(strings.TrimPrefix(command, "$ "), output)
	}

	r.running("web")
	r.remove("web")
}

// shown returns the submatches of a pattern in the page.
func (r *troubleRig) shown(pattern string) []string {
	r.t.Helper()
	page := manual.Page(r.t, "operations/troubleshooting.md")
	found := regexp.MustCompile(pattern).FindStringSubmatch(page.Text)
	if found == nil {
		r.t.Fatalf("%s has nothing that matches %s", page.Name, pattern)
	}
	return found
}

// restart replaces the pod "web" with one on the NAD "lan", which gets these plugins.
func (r *troubleRig) restart(plugins string) {
	r.t.Helper()
	r.remove("web")
	r.nad("lan", `{"cniVersion":"1.0.0","plugins":[`+plugins+`]}`)
	r.create("web", "lan", withGracePeriod)
	r.running("web")
}

// lookInside runs the page's commands in its debug container, once per pod. The test has no terminal to type
// them into, so it passes them as an argument and reads the container's log.
func (r *troubleRig) lookInside(own, peer string) (out string) {
	r.t.Helper()
	const finished = "finished"
	commands := manual.Code(r.t, "operations/troubleshooting.md", "OWN_ADDRESS")
	script := fmt.Sprintf("%s -c '%secho %s'", manual.Command(r.t, "operations/troubleshooting.md", "kubectl debug"), commands, finished)
	r.run(strings.NewReplacer(" -it ", " --container=debugger ", "POD", "web", "PEER", peer, "OWN_ADDRESS", own).Replace(script))
	r.wait("the debug container to finish", func() (err error) {
		out, err = r.attempt("kubectl logs web --container=debugger")
		if err == nil && !strings.Contains(out, finished) {
			return errors.New(out)
		}
		return err
	})
	r.step("%s", out)
	return out
}

// awaitAddress waits until the addresses of the pod's net1 contain text.
func (r *troubleRig) awaitAddress(text string) {
	r.t.Helper()
	r.wait("net1 to show "+text, func() error {
		if out := r.inNetwork(r.get("web"), "ip", "address", "show", "net1"); !strings.Contains(out, text) {
			return errors.New(out)
		}
		return nil
	})
}

func (r *troubleRig) routerPings(args string) error {
	return r.router.try(r.t.Context(), "busybox ping -c1 -W2 "+args)
}

func (r *troubleRig) duplicateAddresses() {
	const network = `{"type":"macvlan","master":"eth1","ipam":{"type":"weft-ipam","order":"lowest",%s
		"ipRanges":[{"range":"192.168.1.200-192.168.1.209/24"},{"range":"fd00:76::200-fd00:76::209/64"}]}}`
	r.router.run(r.t, "ip address add 192.168.1.200/32 dev eth1; ip address add fd00:76::200/128 dev eth1 nodad")
	r.restart(fmt.Sprintf(network, `"probe":false,`)) // as if the check had missed the router
	r.awaitAddress("dadfailed")
	has(r.t, r.lookInside("192.168.1.200", routerV4), "reply from 192.168.1.200", "dadfailed")

	r.restart(fmt.Sprintf(network, ""))
	r.wait("IPv4 packets", func() error { return r.routerPings("192.168.1.201") })
	r.wait("IPv6 packets", func() error { return r.routerPings("fd00:76::201") })
	if out := r.lookInside("192.168.1.201", routerV4); !strings.Contains(out, "Received 0 ") || strings.Contains(out, "dadfailed") {
		r.t.Errorf("want no duplicate address in:\n%s", out)
	}
}

func (r *troubleRig) smallMTU() {
	const network = `{"type":"bridge","bridge":"jumbo",%s"ipam":{"type":"static","addresses":[{"address":"192.168.1.210/24"}]}}`
	const jumbo = "-s 8000 192.168.1.210"
	r.router.run(r.t, "ip link set eth1-1 mtu 9000; ip link set eth1 mtu 9000")
	r.remove("web") // a link with a macvlan cannot join a bridge
	r.shell("ip link add jumbo up type bridge && ip link set eth1 mtu 9000 master jumbo")
	defer r.shell("ip link delete jumbo")
	r.restart(fmt.Sprintf(network, ""))
	r.wait("small packets", func() error { return r.routerPings("192.168.1.210") })
	if r.routerPings(jumbo) == nil {
		r.t.Error("large packets arrive before the remedy")
	}
	r.restart(fmt.Sprintf(network, r.shown("`(\"mtu\": .*?)`")[1]+","))
	r.wait("large packets", func() error { return r.routerPings(jumbo) })
}

// tuning returns that plugin's entry in the recipe to which the page links.
func (r *troubleRig) tuning() string {
	r.t.Helper()
	return regexp.MustCompile(`(?s)\{"type": "tuning".*?\}\}`).FindString(manual.Code(r.t, "guides/pod-networks.md", "{name: tuned}"))
}

// noForwarding sends a client's packets through the pod to an address behind the router.
func (r *troubleRig) noForwarding() {
	const network = `{"type":"macvlan","master":"eth1","ipam":{"type":"static","addresses":[{"address":"%s/24"}],
		"routes":[{"dst":"` + farClient + `/32","gw":"%s"}]}}`
	r.nad("behind", `{"cniVersion":"1.0.0","plugins":[`+fmt.Sprintf(network, "192.168.1.221", "192.168.1.220")+`]}`)
	r.create("client", "behind", withGracePeriod)
	client := netns(r.pid(r.running("client")))
	forwards := func() error { return client.try(r.t.Context(), "busybox ping -c1 -W2 "+farClient) }

	// A new pod inherits the host's setting, unless its primary network turns forwarding off as this one does.
	gateway := fmt.Sprintf(network, "192.168.1.220", routerV4) + `,{"type":"tuning","sysctl":{"net.ipv4.ip_forward":"0"}}`
	r.restart(gateway)
	if forwards() == nil {
		r.t.Error("the pod forwards before the remedy")
	}
	r.restart(gateway + "," + r.tuning())
	r.wait("forwarded packets", forwards)
}

func (r *troubleRig) sourceFromSLAAC() {
	const assigned = "fd00:76::230"
	// As the page asks, the network has no IPv6 gateway.
	const network = `{"type":"macvlan","master":"eth1","ipam":{"type":"static",
		"addresses":[{"address":"192.168.1.230/24"},{"address":"` + assigned + `/64"}]}}`
	const remote = "2001:db8::1"
	r.router.advertise(r.t, "eth1", "fd00:76::")
	usesAssigned := func() bool {
		r.wait("the router's advertisement", func() error {
			return netns(r.pid(r.get("web"))).try(r.t.Context(), "ip -6 route show default | grep 'proto ra'; ! ip address show net1 | grep tentative")
		})
		return strings.Contains(r.lookInside("192.168.1.230", remote), "src "+assigned+" ")
	}
	r.restart(network)
	if usesAssigned() {
		r.t.Error("the pod sends from its assigned address before the remedy")
	}
	r.restart(network + "," + r.tuning())
	if !usesAssigned() {
		r.t.Error("the pod does not send from its assigned address")
	}

	r.remove("web")
	r.pipe(manual.Code(r.t, "guides/pod-networks.md", "{name: tuned}"), "kubectl apply -f -")
	r.create("web", "tuned", withGracePeriod)
	has(r.t, r.inNetwork(r.running("web"), "cat", "/proc/sys/net/ipv4/ip_forward", "/proc/sys/net/ipv6/conf/net1/autoconf"), "1\n0\n")
}
