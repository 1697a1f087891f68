// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi_test

import (
	"fmt"
	"os/exec"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/logs/logstest"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// admitsOtherRecipes gives KubeVirt the objects that this scenario cannot start.
func (r *guideRig) admitsOtherRecipes() {
	const dryRun = "--dry-run=server"
	onLAN := manual.Code(r.t, "guides/kubevirt.md", "{name: on-lan}")
	server := manual.Code(r.t, "guides/kubevirt.md", "{name: server}")
	fedora := manual.Code(r.t, "guides/kubevirt.md", "enp2s0: {dhcp4: true}")
	edited := func(manifest, from, to string) string {
		require.Contains(r.t, manifest, from)
		return strings.Replace(manifest, from, to, 1)
	}

	for _, manifest := range []string{
		onLAN,
		withNetworkData(onLAN, manual.Code(r.t, "guides/kubevirt.md", "192.168.1.50/24")),
		manual.Code(r.t, "guides/kubevirt.md", "preserveDefaultVlan"),
		manual.Code(r.t, "guides/kubevirt.md", "vlanTrunk"),
		withNetworkData(onLAN, manual.Code(r.t, "guides/kubevirt.md", "vlans:")),
		server,
		edited(server, "{networkName: servers}", "{networkName: default/servers, default: true}"),
		withNetworkData(fedora, manual.Code(r.t, "guides/kubevirt.md", "128.0.0.0/1")),
		manual.Code(r.t, "guides/kubevirt.md", "ipRanges"),
		withNetworkData(fedora, manual.Code(r.t, "guides/kubevirt.md", "fd00:60::20/64")),
		edited(fedora, "networkName: vms", "networkName: overlay"),
		edited(fedora, "enp2s0: {dhcp4: true}\n", manual.Code(r.t, "guides/kubevirt.md", "use-mtu")),
		manual.Code(r.t, "guides/kubevirt.md", "sriov: {}"),
	} {
		r.apply(manifest, dryRun)
	}

	patch := manual.Command(r.t, "guides/kubevirt.md", "kubectl patch kubevirt")
	got := r.run(patch + " " + dryRun + " -o jsonpath={.spec.configuration.migrations.network}")
	assert.Equal(r.t, "migration", got, "KubeVirt's migration network")
}

// withNetworkData puts a block beside the userData of a manifest's last VM, in place of any networkData after it.
func withNetworkData(manifest, block string) string {
	const indent = "\n            "
	manifest, _, _ = strings.Cut(manifest, indent+"networkData:")
	return manifest + strings.ReplaceAll("\n"+block, "\n", indent) + "\n"
}

// publish applies the guide's Service, and runs an operator that only writes endpoints.
func (r *guideRig) publish() {
	r.apply(manual.Code(r.t, "guides/kubevirt.md", "kind: Service"))
	var log logstest.Buffer
	cmd := exec.CommandContext(r.t.Context(), program(r.t, "weft-operator"), "--kubeconfig="+lab.Cluster(r.t).Kubeconfig,
		"--enable-services", "--leader-election=false", "--metrics-address="+freePort(r.t))
	cmd.Stderr = &log
	ended, err := run(cmd)
	check(r.t, err)
	r.t.Cleanup(func() {
		if <-ended; r.t.Failed() {
			r.t.Logf("the operator's log:\n%s", &log)
		}
	})
}

// wantPublished waits until the Service's only endpoint is the VM's address, on its current launcher.
func (r *guideRig) wantPublished() {
	r.t.Helper()
	list := manual.Command(r.t, "guides/kubevirt.md", "kubectl get endpointslices")
	want := r.data.ips[0] + " " + r.launcher.Pod.Name + " true"
	r.wait("the endpoint "+want, func() error {
		got, err := r.sh.Run(r.t.Context(), list+" -o jsonpath='{..addresses[*]} {..targetRef.name} {..ready}'")
		if err == nil && got != want {
			err = fmt.Errorf("got %q", got)
		}
		return err
	})
}

// setsTheMTU lets the guest take the MTU from its lease, and sends it a jumbo frame from a pod on the same bridge.
func (r *guideRig) setsTheMTU() {
	r.apply(manual.Code(r.t, "guides/kubevirt.md", `"mtu": 9000`))
	r.restartAsShown(r.nodes[0])
	const applyMTU = "#!/bin/sh\ntest $1 != bound || /usr/bin/ip link set $interface mtu $mtu"
	link := r.script(r.data.guest, "echo "+lab.Quote(applyMTU)+` >/tmp/mtu; chmod 755 /tmp/mtu
		udhcpc -i eth0 -f -q -n -t 30 -T 2 -O mtu -s /tmp/mtu; ip link show eth0`)
	if !strings.Contains(link, "mtu 9000") {
		r.t.Errorf("want the MTU 9000 in the guest, got:\n%s", link)
	}
	peer := r.newOther("vms")
	defer r.end(peer, corev1.PodSucceeded)
	check(r.t, peer.node.Add(r.t.Context(), peer.Sandbox))
	r.script(peer.Namespaces, "ip link show net1 | grep 'mtu 9000'; ping -c1 -W10 -s 8972 "+r.data.ips[0])
}
