// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

const (
	serverAddress = "192.168.1.10"
	serverMAC     = "02:00:00:00:01:0a"
	untagged      = 0

	// siteTimeout bounds one step on an emulated CPU.
	siteTimeout = 5 * time.Minute
	// inDebian runs one of Debian's programs in the VM.
	inDebian = "chroot " + lab.DebianRoot + " "
)

// site is the guides' LAN, inside one VM.
type site struct {
	cp      *lab.ControlPlane
	client  *kubernetes.Clientset
	machine *lab.BareMachine
	node    *lab.NestedNode
	began   time.Time

	router   lab.Namespaces // also the switch, with the untagged LAN and the VLANs 20 and 30
	computer lab.Namespaces // on the LAN; farClient is behind it
	device   lab.Namespaces // on VLAN 20; it echoes mDNS packets
}

// newSite starts a control plane of its own, because that of a bare machine must have no controllers.
func newSite(t *testing.T) *site {
	t.Helper()
	ctx := t.Context()
	cp, err := lab.StartControlPlane(ctx, lab.OptionsFromEnv())
	succeeds(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			succeeds(t, cp.StopKeepingLogs())
			return
		}
		succeeds(t, cp.Stop())
	})
	s := &site{cp: cp, began: time.Now()}
	s.client, err = kubernetes.NewForConfig(cp.Config())
	succeeds(t, err)
	succeeds(t, cp.ApplyAgentManifests(ctx, "ipam/crd-addressleases.yaml", "ipam/crd-ipamclaims.yaml", "ipam/rbac.yaml"))
	s.machine, err = cp.StartBareMachine(ctx, []string{"loop", "nft_ct"})
	succeeds(t, err)
	succeeds(t, s.machine.MountDebian(ctx))
	s.node, err = s.machine.StartNode(ctx, "ipam: {enabled: true, order: lowest}")
	succeeds(t, err)
	// The LAN gets the default route. New links have the kernel's rp_filter, which protects nothing.
	_, err = s.node.Script(ctx, `ip route add `+homeControlPlane+` via $(ip route show default | cut -d' ' -f3); ip route delete default
		echo 0 >/proc/sys/net/ipv4/conf/default/rp_filter; echo 1 >/proc/sys/net/ipv4/ip_forward`)
	succeeds(t, err)

	s.router, err = s.machine.Hold(ctx, "unshare -n", `
		echo 1 >/proc/sys/net/ipv4/ip_forward
		ip link add lan address 02:00:00:00:00:01 up type bridge mcast_snooping 0
		ip address add 192.168.1.1/24 dev lan
		ip route add `+farClient+` via 192.168.1.99
		for id in 20 30; do ip link add link lan name vlan$id up type vlan id $id; ip address add 192.168.$id.1/24 dev vlan$id; done`)
	succeeds(t, err)
	host := func(name, setup string) lab.Namespaces {
		ns, err := s.machine.Hold(ctx, "unshare -n", fmt.Sprintf(`ip link add eth0 up type veth peer name %s netns %s
			%s /usr/bin/ip link set %[1]s up master lan; ip link set lo up; %[4]s`, name, s.router.PID, s.router.Enter(), setup))
		succeeds(t, err)
		return ns
	}
	s.computer = host("computer", "ip address add 192.168.1.99/24 dev eth0; ip address add "+farClient+" dev lo; ip route add default via 192.168.1.1")
	s.device = host("device", `ip link add link eth0 name vlan20 up type vlan id 20; ip address add 192.168.20.99/24 dev vlan20
		`+inDebian+`socat UDP4-RECVFROM:5353,ip-add-membership=224.0.0.251:192.168.20.99,fork PIPE >/dev/null 2>&1 &`)
	return s
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// server is the site's node with a fresh installation of Debian.
type server struct {
	*site
	t       *testing.T
	manager manager
	system  *lab.System
	storage bool // whether it has the storage NIC eth2
	pods    []*sitePod
	tags    map[string][]int // the VLANs on which each pod's MAC address must be seen
}

// install boots a server whose NIC has the given settings, and waits until it answers.
func (site *site) install(t *testing.T, m manager, settings string) *server {
	t.Helper()
	s := &server{site: site, t: t, manager: m, tags: map[string][]int{}}
	dhcp := s.in(s.router, "rm -f /tmp/leases\n"+inDebian+`dnsmasq --no-daemon --port=0 --no-ping --dhcp-authoritative --dhcp-sequential-ip \
		--dhcp-range=`+serverAddress+`,192.168.1.60 --dhcp-leasefile=/tmp/leases >/tmp/dnsmasq.log 2>&1 & echo $!`)
	const listens = "netstat -lun | grep ':67 '"
	t.Cleanup(func() {
		s.in(s.router, "kill "+dhcp)
		s.await(s.router, "! "+listens) // the next server needs the port
	})
	s.await(s.router, "cat /tmp/dnsmasq.log >&2; "+listens)
	var err error
	// As for a PCI device, systemd-networkd derives the NIC's DHCP client ID from this name.
	s.system, err = s.node.Install(t.Context(), `echo 'KERNEL=="eth1", ENV{ID_NET_NAME_PATH}="enp1s0"' >/etc/udev/rules.d/90-nic.rules
		`+settings)
	succeeds(t, err)
	s.forgetFrames()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.system.Script(s.ctx(), "ip address; ip route; bridge vlan; journalctl --no-pager -n 80"))
		}
		s.powerOff()
	})
	s.boot()
	s.answers()
	return s
}

// ctx also works in a cleanup.
func (s *server) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.t.Context()), siteTimeout)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *server) step(what string) {
	s.t.Helper()
	s.t.Logf("%5.1f s: %s", time.Since(s.began).Seconds(), what)
}

// in runs a script once in the given namespaces.
func (s *server) in(ns lab.Namespaces, script string) string {
	s.t.Helper()
	out, err := ns.Script(s.ctx(), script)
	succeeds(s.t, err)
	return out
}

// await repeats a script until it succeeds.
func (s *server) await(ns lab.Namespaces, script string) {
	s.t.Helper()
	eventually.Within(s.t, siteTimeout, "a script to succeed", func() error {
		_, err := ns.Script(s.ctx(), script)
		return err
	})
}

// run runs a script as the server's administrator.
func (s *server) run(script string) string {
	s.t.Helper()
	out, err := s.system.Script(s.ctx(), script)
	succeeds(s.t, err)
	s.step(strings.TrimSpace(script + "\n" + out))
	return out
}

func (s *server) boot() {
	s.t.Helper()
	s.in(s.router, "ip link add server up master lan type veth peer name eth1 address "+serverMAC+" netns "+s.node.PID)
	if s.storage {
		s.plugStorageNIC()
	}
	s.capture()
	succeeds(s.t, s.system.Boot(s.ctx()))
	s.step("booted")
}

// plugStorageNIC connects eth2 to a storage server, which the router plays.
func (s *server) plugStorageNIC() {
	s.t.Helper()
	s.storage = true
	s.in(s.router, "ip link add san mtu 9000 up type veth peer name eth2 mtu 1500 netns "+s.node.PID+"; ip address add 192.168.80.1/24 dev san")
}

func (s *server) powerOff() {
	s.t.Helper()
	s.drain()
	succeeds(s.t, s.system.PowerOff(s.ctx()))
	s.in(s.node.Namespaces, "for link in eth1 eth2 br1; do if test -e /sys/class/net/$link; then ip link delete $link; fi; done")
}

func (s *server) reboot() {
	s.t.Helper()
	s.powerOff()
	s.boot()
}

// obstacleCheck identifies the block that looks for what would make a bridge fail.
const obstacleCheck = "bridge fdb show"

// follow runs the blocks of a section that are meant for the server's manager. edits holds pairs of old and new text.
func (s *server) follow(section manual.Part, edits ...string) {
	s.t.Helper()
	s.run(replaced(s.t, nodeScript(section, s.manager.name), edits...))
}

// nodeScript joins the blocks of a section that are meant for a network manager.
func nodeScript(section manual.Part, manager string) string {
	var script strings.Builder
	for _, block := range section.Blocks {
		forAll := !strings.Contains(block.Text, "netplan") && !strings.Contains(block.Text, "nmcli")
		if !strings.Contains(block.Text, obstacleCheck) && (forAll || strings.Contains(block.Text, manager)) {
			script.WriteString(block.Text)
		}
	}
	return script.String()
}

// obstacles returns what the page's check before a bridge prints.
func (s *server) obstacles() string {
	s.t.Helper()
	block := manual.Code(s.t, "guides/prepare-nodes.md", "bridge fdb show")
	return s.run("set +e\n" + block + "true")
}

// dhcpClient returns the client ID to which the server's address is leased.
func (s *server) dhcpClient() string {
	s.t.Helper()
	return s.in(s.router, "grep ' "+serverAddress+" ' /tmp/leases | cut -d' ' -f5 | grep .")
}

// firstObject returns the manifest with which a section starts.
func firstObject(section manual.Part) string {
	object, _, _ := strings.Cut(section.Blocks[0].Text, "---\n")
	return object
}

func (s *server) apply(manifest string) {
	s.t.Helper()
	_, err := s.cp.Kubectl(s.ctx(), manifest, "apply", "--validate=false", "--filename=-")
	succeeds(s.t, err)
}

// sitePod is a pod whose sandbox the test has created.
type sitePod struct {
	lab.Namespaces
	sandbox lab.Sandbox
	name    string
	address string // of its last interface, if that has one
}

// start starts a pod. tags lists the VLANs on which the switch must see its frames.
func (s *server) start(name, networks string, tags ...int) *sitePod {
	s.t.Helper()
	pod := &corev1.Pod{
		GenerateName: name + "-",
		Spec:         corev1.PodSpec{NodeName: s.node.Name, Containers: []corev1.Container{{Name: "main", Image: "none"}}},
	}
	link := "eth0"
	if networks != "" {
		pod.Annotations = map[string]string{"k8s.v1.cni.cncf.io/networks": networks}
		link = "net1"
	}
	pod, err := s.client.CoreV1().Pods(metav1.NamespaceDefault).Create(s.ctx(), pod, metav1.CreateOptions{})
	succeeds(s.t, err)
	p := &sitePod{name: name, sandbox: lab.Sandbox{ID: fmt.Sprintf("%x", sha256.Sum256([]byte(pod.UID))), NetNS: "/run/netns/" + pod.Name, Pod: pod}}
	s.in(s.node.Namespaces, "ip netns add "+pod.Name)
	p.Namespaces, err = s.machine.Hold(s.ctx(), s.node.Enter()+" nsenter -n"+p.sandbox.NetNS, "")
	succeeds(s.t, err)
	s.pods = append(s.pods, p)
	succeeds(s.t, s.node.Add(s.ctx(), p.sandbox))

	state := s.in(p.Namespaces, "ip address show "+link)
	if m := regexp.MustCompile(`inet ([\d.]+)`).FindStringSubmatch(state); m != nil {
		p.address = m[1]
	}
	if len(tags) > 0 {
		s.tags[regexp.MustCompile(`link/ether (\S+)`).FindStringSubmatch(state)[1]] = tags
	}
	s.step("started " + name + " " + p.address)
	return p
}

func (s *server) drain() {
	s.t.Helper()
	for _, p := range s.pods {
		succeeds(s.t, s.node.Del(s.ctx(), p.sandbox))
		succeeds(s.t, s.client.CoreV1().Pods(metav1.NamespaceDefault).Delete(s.ctx(), p.sandbox.Pod.Name, *metav1.NewDeleteOptions(0)))
	}
	s.pods = nil
}

// startIoT starts the pod of iot.yaml, with the reader's edits.
func (s *server) startIoT(edits ...string) *sitePod {
	s.t.Helper()
	s.apply(replaced(s.t, firstObject(manual.Section(s.t, "guides/lan.md", "Use a tagged VLAN")), edits...))
	networks := regexp.MustCompile(`(?s)networks: \|\s*(\[.*?}])`).FindStringSubmatch(manual.Prose(s.t, "guides/lan.md", "Use a tagged VLAN"))[1]
	pod := s.start("iot", networks, 20)
	has(s.t, s.in(pod.Namespaces, "ip address show net1"), iotMAC, iotPod+"/24")
	return pod
}

// startOnLAN starts a pod on the network of home-lan.yaml.
func (s *server) startOnLAN() *sitePod {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.cp.Root(), homeExample))
	succeeds(s.t, err)
	nad, _, _ := strings.Cut(string(text), "---\n")
	s.apply(nad)
	return s.start("home", "lan", untagged)
}

// startGuest starts a pod that plays a VM on an access port. Its link for the other VLAN must lead nowhere.
func (s *server) startGuest(vlan int) *sitePod {
	s.t.Helper()
	pod := s.start(fmt.Sprint("vm", vlan), fmt.Sprint("vlan", vlan), vlan)
	s.in(pod.Namespaces, fmt.Sprintf("ip address add 192.168.%d.50/24 dev net1; ip link add link net1 name other up type vlan id %d", vlan, 20+30-vlan))
	return pod
}

// startFirewall starts a pod that plays a VM on the trunk. Its link for VLAN 40 must lead nowhere.
func (s *server) startFirewall() *sitePod {
	s.t.Helper()
	pod := s.start("firewall", "trunk", untagged, 20, 30)
	s.in(pod.Namespaces, `ip address add 192.168.1.2/24 dev net1
		for id in 20 30 40; do ip link add link net1 name vlan$id up type vlan id $id; ip address add 192.168.$id.2/24 dev vlan$id; done`)
	return pod
}
