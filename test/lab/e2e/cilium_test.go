// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

const denyIngress = `
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny}
spec: {podSelector: {matchLabels: {serves: web}}, policyTypes: [Ingress]}
`

// A node whose primary network is Cilium joins under a pending pod. The pod gets both networks, and
// Cilium's Services and network policy work on eth0 without affecting net1.
func TestCilium(t *testing.T) {
	needs(t, vmNode)
	const name = "cilium-node"
	r := newRig(t)
	r.withStartupTaint()
	r.configureCilium("")
	macvlan := `{"cniVersion":"1.0.0","type":"macvlan","master":%q,"ipam":{"type":"host-local","subnet":"10.56.0.0/24","rangeStart":%q}}`
	r.nad("data", fmt.Sprintf(macvlan, "data", "10.56.0.10"))
	r.nad("nic", fmt.Sprintf(macvlan, lab.PF, "10.56.0.110"))
	onCilium := func(pod *corev1.Pod) {
		pod.Spec.NodeName = ""
		pod.Spec.NodeSelector = map[string]string{corev1.LabelHostname: name}
	}
	r.create("web", "nic", serving, onCilium)
	r.create("plain", "", onCilium, withNetAdmin)
	r.create("outside", "data")
	r.expose("web")
	m := r.withMachine(r.cp.StartCiliumMachine(t.Context(), name, corev1.Taint{Key: startupTaint, Effect: corev1.TaintEffectNoSchedule}))

	web := r.running("outside", "plain", "web")
	r.step("the pods run")
	status := r.status(web)
	require.Len(t, status, 2)
	require.Equal(t, "cilium", status[0].Name)
	require.True(t, status[0].Default)
	require.Len(t, status[1].IPs, 1)
	has(t, r.exec("web", "ip", "-o", "address", "show", "dev", "eth0"), " "+status[0].IPs[0]+"/32")
	primary, secondary := web.Status.PodIP+":8080", status[1].IPs[0]+":8080"
	r.fetches("outside", primary, "web")
	r.fetches("outside", secondary, "web")
	r.fetches("plain", r.kubectl("get", "service", "web", "--output=jsonpath={.spec.clusterIP}"), "web") // there is no kube-proxy
	r.step("both networks and the Service carry traffic")

	own := r.get("plain").Status.PodIP
	foreign := strings.Replace(m.machine.Subnet, "0/24", "255", 1)
	r.exec("plain", "ip", "address", "add", foreign+"/32", "dev", "eth0")
	assert.True(t, r.pingArrives("plain", own, "outside"), "Cilium must pass a packet from the pod's address %s", own)
	assert.False(t, r.pingArrives("plain", foreign, "outside"), "Cilium must drop a packet from %s", foreign)

	lab.Apply(t, denyIngress, "--namespace="+r.ns)
	r.wait("Cilium to enforce the policy", func() error {
		if out := r.exec("outside", "sh", "-c", "timeout 10 wget -q -O- http://$0/ || echo dropped", primary); !strings.Contains(out, "dropped") {
			return errors.New("the pod still answers")
		}
		return nil
	})
	r.fetches("outside", secondary, "web")
	r.step("the policy applies to the primary network only")

	r.remove("web", "plain", "outside")
	r.wait("the VM to be clean", func() error {
		if left := m.on("ls /var/lib/weft/attachments; ls /sys/class/net /var/lib/cni/networks/nic | grep -E '^(lxc[0-9a-f]|10[.])'; true"); left != "" {
			return errors.New(left)
		}
		return nil
	})
}

// configureCilium gives Cilium's chart the value that the manual asks of everyone, and further ones.
func (r *rig) configureCilium(values string) {
	r.t.Helper()
	has(r.t, manual.Command(r.t, "platforms/cilium.md", "helm upgrade cilium"), "--set cni.exclusive=false")
	r.t.Cleanup(func() { succeeds(r.t, r.cp.RemoveCilium(r.ctx())) })
	succeeds(r.t, r.cp.ConfigureCilium(r.t.Context(), "cni: {exclusive: false}\n"+values))
}

func withNetAdmin(pod *corev1.Pod) {
	pod.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{Capabilities: &corev1.Capabilities{Add: []corev1.Capability{"NET_ADMIN"}}}
}

// pingArrives reports whether the kernel of pod to counts a ping that pod from sends with a source address.
func (r *rig) pingArrives(from, source, to string) bool {
	r.t.Helper()
	received := func() string { return r.exec(to, "awk", "/^Icmp: [0-9]/ {print $2}", "/proc/net/snmp") }
	before := received()
	has(r.t, r.exec(from, "sh", "-c", "ping -c1 -W5 -I $0 $1 || true", source, r.get(to).Status.PodIP), "1 packets transmitted")
	return received() != before
}
