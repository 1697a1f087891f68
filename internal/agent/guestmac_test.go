// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

const kubeSystem = `{kind: Namespace, metadata: {name: kube-system, uid: 0d9f3c52-7a41-4b6e-9c18-5e2f8a7b6d30}}`

// awaitClusterID waits for the request with which a starting agent reads the UID of kube-system.
func (r *rig) awaitClusterID() {
	r.t.Helper()
	r.await("the agent reads the cluster's ID", func() bool { return r.server.Count("list", "namespaces") > 0 })
}

// The real bridge plugin gives each launcher of the VM the address of the reference's example.
func TestLaunchersOfAVMGetOneMAC(t *testing.T) {
	const (
		link     = "pod3a6eb0790f3"
		networks = "lan@" + link
		mac      = "42:d9:f9:64:32:5d"
		labels   = `"labels":{"kubevirt.io":"virt-launcher","vmi.kubevirt.io/id":"fedora"},`
	)
	r := newLossRig(t, "bridge", "host-local")
	r.server.Apply(kubeSystem)
	for _, pod := range []string{"first", "second"} {
		r.server.Apply(strings.Replace(r.pod(pod, networks), `"metadata":{`, `"metadata":{`+labels, 1))
	}
	r.startReady()

	for _, pod := range []string{"first", "second"} {
		r.add(pod, networks)

		assert.Contains(t, r.inPod("ip link show "+link), "link/ether "+mac, "pod %s", pod)
		assert.Contains(t, r.json(r.server.Object("pods", "default", pod)), mac, "the network-status of pod %s", pod)
		r.del(pod)
	}
	assert.Zero(t, r.count("QuestionableNetworks"))
}
