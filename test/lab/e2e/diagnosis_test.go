// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const addMaster = "ip link add $M up type veth peer $P; ip link set $P up; ip address add $N.1/24 dev $P"

// diagnosisRig runs weft as a user who has the edit role in the test's namespace.
type diagnosisRig struct {
	*ipamRig
	other string // a namespace that the user cannot read
}

// Each cause is injected with real plugins, named by explain pod, and ended by the remedy that it prints.
func TestDiagnosis(t *testing.T) {
	needs(t, twoNodes)
	r := &diagnosisRig{ipamRig: newIPAMRig(t)}
	r.other = r.otherNamespace()
	r.helm("upgrade", "--reset-then-reuse-values", "--set=ipam.enabled=true")
	r.kubectl("--namespace="+agentNamespace, "rollout", "status", "daemonset/"+agentName, "--timeout="+r.timeout.String())
	r.kubectl("create", "rolebinding", "tenant", "--clusterrole=edit", "--user=tenant")
	stuck := startFailures(r.other)
	running := trafficFailures()
	if _, err := r.node.Exec(t.Context(), "sh", "-ec", "ip link add probe0 link data type ipvlan; ip link delete probe0"); err == nil {
		t.Log("this kernel has ipvlan; TestPluginErrorsAreNamed covers one without it")
		stuck = slices.DeleteFunc(stuck, func(c injection) bool { return c.cause == "KernelUnsupported" })
	}
	r.injectAndFix(stuck, running)
	r.run("dhcp", (*diagnosisRig).missingDHCPDaemon)
	r.run("conflict", (*diagnosisRig).addressConflict)
	r.run("check network", (*diagnosisRig).faultyNode)
	r.kubectl("delete", "pods", "--all")
	r.waitForNoLeases()
}

// run runs a subtest, so that its failure does not hide those of other causes.
func (r *diagnosisRig) run(name string, f func(*diagnosisRig)) {
	r.t.Run(name, func(t *testing.T) {
		sub := *r.rig
		ipam := *r.ipamRig
		sub.t = t
		sub.timeout = r.timeout / 2
		ipam.rig = &sub
		f(&diagnosisRig{&ipam, r.other})
	})
}

// says waits until weft exits with code and prints all parts. user is empty for the administrator.
func (r *diagnosisRig) says(user string, code int, args string, parts ...string) (text string) {
	r.t.Helper()
	r.wait(fmt.Sprintf("weft %s to exit with %d and print %q", args, code, parts), func() error {
		cmd := exec.CommandContext(r.t.Context(), r.cli, append(strings.Fields(args), "--kubeconfig="+r.cp.Kubeconfig, "--as="+user)...)
		out, _ := cmd.CombinedOutput()
		if text = string(out); cmd.ProcessState.ExitCode() != code || !containsAll(strings.Join(strings.Fields(text), " "), parts) {
			return fmt.Errorf("exit code %d:\n%s", cmd.ProcessState.ExitCode(), out)
		}
		return nil
	})
	return text
}

func (r *diagnosisRig) fails(pod, cause string, parts ...string) {
	r.t.Helper()
	args := "explain pod " + r.ns + "/" + pod
	parts = append([]string{"Cause: " + cause + " "}, parts...)
	r.step("%s", r.says("tenant", 1, args, parts...))
	r.says("", 1, args, parts...)
}

func (r *diagnosisRig) healthy(pod string) {
	r.t.Helper()
	for _, user := range []string{"tenant", ""} {
		r.says(user, 0, "explain pod "+r.ns+"/"+pod, "no fault is known.")
	}
}

// numbered is an injection with its own links and subnet.
type numbered struct {
	injection
	expand func(string) string
}

func (r *diagnosisRig) script(node int, script string) {
	r.t.Helper()
	if _, err := r.cp.Nodes()[node].Exec(r.ctx(), "sh", "-ec", script); err != nil {
		r.t.Fatal(err)
	}
}

// start creates or updates the NADs, and creates a pod.
func (r *diagnosisRig) start(c numbered, pod string, node int, edit ...string) {
	r.t.Helper()
	text := func(s string) string { return c.expand(strings.NewReplacer(edit...).Replace(s)) }
	namespace := r.ns
	networks := `{"name":"` + c.name + `"` + text(c.request) + `}`
	if c.cause == "NetworkMissing" {
		namespace = r.other
	}
	r.nadIn(namespace, c.name, `{"cniVersion":"1.0.0",`+text(c.config)+`}`)
	if c.second != "" {
		r.nad(c.name+"-2", `{"cniVersion":"1.0.0",`+text(c.second)+`}`)
		networks += `,{"name":"` + c.name + `-2"}`
	}
	r.create(pod, "["+networks+"]", r.on(node))
}

func (r *diagnosisRig) works(c numbered, script string) error {
	if out, err := r.inPod(r.t.Context(), r.running(c.name), "sh", "-c", c.expand(script)).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", c.expand(script), err, out)
	}
	return nil
}

// prepare gives an injection its links, and starts its twin.
func (r *diagnosisRig) prepare(i int, in injection) numbered {
	n := strconv.Itoa(i)
	c := numbered{in, strings.NewReplacer("$M", "m"+n, "$P", "p"+n, "$N", "10.70."+n).Replace}
	for node := range max(c.twin, 1) {
		r.script(node, c.expand(addMaster+"\n"+c.before))
		r.t.Cleanup(func() { r.script(node, c.expand("ip link delete $P || true; ip link delete b$M || true")) })
	}
	if c.twin > 0 {
		r.start(c, c.name+"-twin", c.twin-1)
		r.running(c.name + "-twin")
	}
	return c
}

// injectAndFix handles all injections at once, which also shows that they do not affect each other.
func (r *diagnosisRig) injectAndFix(stuck, running []injection) {
	var all []numbered
	for i, in := range slices.Concat(stuck, running) {
		all = append(all, r.prepare(i, in))
		r.start(all[i], in.name, 0)
	}
	for _, c := range all[len(stuck):] {
		r.running(c.name)
		r.script(0, c.expand(c.after))
		if r.works(c, cmp.Or(c.works, pingsPeer)) == nil {
			r.t.Errorf("%s: %q succeeds before the remedy, want a broken pod", c.name, cmp.Or(c.works, pingsPeer))
		}
	}

	for _, c := range all {
		r.run("explain "+c.name, func(r *diagnosisRig) {
			parts := strings.Split(c.expand(strings.Join(c.says, "\n")), "\n")
			if c.cause != "" {
				r.fails(c.name, c.cause, parts...)
				return
			}
			r.says("", 0, "explain pod "+r.ns+"/"+c.name, parts...)
			if !c.admin {
				r.step("%s", r.says("tenant", 0, "explain pod "+r.ns+"/"+c.name, parts...))
			}
		})
	}
	r.run("administrator", func(r *diagnosisRig) {
		r.says("", 1, "explain pod "+r.ns+"/taken", "Lease: 10.70.", "in use by pod "+r.ns+"/taken-twin")
		r.step("%s", r.says("", 1, "doctor --cluster", "has no carrier", "has no uplink on", `fix: give each pod its own "mac"`, "[primary-subnet-overlap]"))
	})

	recreated := []string{"delete", "pods"}
	for _, c := range all {
		if c.edit != nil {
			recreated = append(recreated, c.name)
		}
	}
	r.kubectl(recreated...)
	for _, c := range all {
		if r.script(0, c.expand(c.fix)); c.edit != nil {
			r.start(c, c.name, 0, c.edit...)
		}
	}
	for _, c := range all {
		r.run("fix "+c.name, func(r *diagnosisRig) {
			r.wait(c.name+" to work", func() error { return r.works(c, cmp.Or(c.works, "true")+" && "+pingsPeer) })
			r.healthy(c.name)
		})
	}

	r.step("%s", r.says("tenant", 0, "explain pod "+r.ns+"/elsewhere", "Not checked: the pod's plan"))
	r.kubectl("delete", "pods", "--all")
}

func (r *diagnosisRig) missingDHCPDaemon() {
	r.dnsmasq()
	r.nad("dhcp", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","mode":"bridge","ipam":{"type":"dhcp"}}`)
	r.create("dhcp", "dhcp")
	r.fails("dhcp", "DHCPFailed", "dhcpDaemon.enabled=true")
	r.helm("upgrade", "--reset-then-reuse-values", "--set=dhcpDaemon.enabled=true")
	r.ping(r.running("dhcp"), []string{"10.57.0.1"})
	r.healthy("dhcp")
	r.remove("dhcp")
}

// addressConflict gives a running pod's address to a pod that the user cannot see.
func (r *diagnosisRig) addressConflict() {
	r.nad("lan", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","capabilities":{"ips":true},"ipam":{"type":"weft-ipam","range":"10.72.0.0/24"}}`)
	r.create("first", "lan")
	address := r.ips(r.running("first"))[0]
	r.takeAddress(address)
	r.replaceAgent() // which compares its records with the leases
	r.fails("first", "DuplicateAddress", address, "recreate this pod")
	r.remove("first")
	r.create("first", "lan")
	r.ping(r.running("first"), []string{address})
	r.healthy("first")
	r.kubectl("delete", "--namespace="+r.other, "pod/second")
}

// takeAddress deletes the leases, and starts the pod "second" with the address on the other node. The first node's
// agent is paused meanwhile, because it recreates a deleted lease in about the time that a pod needs to start.
func (r *diagnosisRig) takeAddress(address string) {
	r.t.Helper()
	r.signalAgent(syscall.SIGSTOP)
	defer r.signalAgent(syscall.SIGCONT)
	r.kubectl("delete", "addressleases", "--all")
	second := r.podSpec("second", `[{"namespace":"`+r.ns+`","name":"lan","ips":["`+address+`/24"]}]`, r.on(1))
	second.Namespace = r.other
	if _, err := r.kube.CoreV1().Pods(r.other).Create(r.t.Context(), second, metav1.CreateOptions{}); err != nil {
		r.t.Fatal(err)
	}
	r.kubectl("wait", "--namespace="+r.other, "--for=condition=Ready", "pod/second", "--timeout="+r.timeout.String())
}

// faultyNode runs check network with the flags that replace permissions outside the namespace.
func (r *diagnosisRig) faultyNode() {
	n1, n2 := r.cp.Nodes()[0].Name, r.cp.Nodes()[1].Name
	agent, err := r.agentPod()
	if err != nil {
		r.t.Fatal(err)
	}
	check := func(network string) string {
		return fmt.Sprintf("check network %s/%s --node=%s,%s --image=%s", r.ns, network, n1, n2, agent.Spec.Containers[0].Image)
	}
	blames := func(user, network, why string) {
		r.t.Helper()
		out := r.says(user, 1, check(network), n2+" is at fault", why)
		if r.step("%s", out); strings.Count(out, "Problem:") != 1 {
			r.t.Errorf("want only the problem of %s:\n%s", n2, out)
		}
	}
	r.t.Cleanup(func() { r.script(1, "ip link set data up") })
	r.script(1, "ip link set data down")
	blames("tenant", "lan", "data is down")
	r.script(1, "ip link set data up")
	r.says("tenant", 0, check("lan"), "works between these 2 nodes")

	// A host on the LAN has the range's first address and, later, that of the gateway. With the default check,
	// no pod would get that first address.
	r.script(1, "ip link add lanhost link data up type macvlan mode bridge; ip address add 10.74.0.100/24 dev lanhost")
	r.t.Cleanup(func() { r.script(1, "ip link delete lanhost") })
	const routed = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","mode":"bridge","ipam":{"type":"weft-ipam","range":"10.74.0.100-10.74.0.101/24",` +
		`"probe":false,"gateway":"10.74.0.1","routes":[{"dst":"172.20.0.0/16"}]}}`
	r.nad("routed", routed)
	r.step("%s", r.says("tenant", 1, check("routed"), "10.74.0.100 is already used by the host with MAC", "the gateway 10.74.0.1 does not answer"))
	r.script(1, "ip address flush dev lanhost; ip address add 10.74.0.1/24 dev lanhost")
	r.says("tenant", 0, check("routed"), "its gateway 10.74.0.1 answers")

	// The bridges' uplink is a VXLAN tunnel, because a link with macvlan interfaces cannot join a bridge.
	for node, peer := range []int{1, 0} {
		r.script(node, "ip link add wide0 up type bridge; ip link add tunnel0 mtu 1400 up type vxlan id 7 dstport 4789 remote "+r.cp.Nodes()[peer].Address)
		r.t.Cleanup(func() { r.script(node, "ip link delete wide0; ip link delete tunnel0") })
	}
	r.script(0, "ip link set tunnel0 master wide0")
	r.nad("wide", `{"cniVersion":"1.0.0","type":"bridge","bridge":"wide0","mtu":1400,"ipam":{"type":"weft-ipam","range":"10.73.0.0/24"}}`)
	blames("", "wide", "has no uplink")
	r.says("tenant", 1, check("wide"), "the bridge wide0 needs an uplink")
	r.script(1, "ip link set tunnel0 master wide0")
	r.says("tenant", 0, check("wide"), "works between these 2 nodes")
}
