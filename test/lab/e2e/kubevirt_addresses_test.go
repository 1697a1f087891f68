// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

// twoNICs has a second NIC without IPAM, so only the guest agent knows its address.
const twoNICs = `
apiVersion: kubevirt.io/v1
kind: VirtualMachineInstance
metadata: {name: late}
spec:
  terminationGracePeriodSeconds: 0
  domain:
    cpu: {model: ` + lab.CPUModel + `}
    machine: {type: ` + lab.MachineType + `}
    memory: {guest: 384Mi}
    devices:
      autoattachGraphicsDevice: false
      interfaces: [{name: default, masquerade: {}}, {name: second, binding: {name: tap}}]
  networks: [{name: default, pod: {}}, {name: second, multus: {networkName: tap}}]
`

const thirdNIC = `[
{"op": "add", "path": "/spec/domain/devices/interfaces/-", "value": {"name": "third", "binding": {"name": "tap"}}},
{"op": "add", "path": "/spec/networks/-", "value": {"name": "third", "multus": {"networkName": "tap"}}}]`

// reportsFirstAddresses logs when KubeVirt's status and Weft's report get the addresses of a real guest's NICs.
func (r *rig) reportsFirstAddresses() {
	r.nad("tap", `{"cniVersion":"1.0.0","type":"tap","owner":107,"group":107}`) // QEMU's user
	lab.Apply(r.t, twoNICs, "--namespace="+r.ns)
	r.compareArrival("after the boot", "198.18.1.2")
	// virt-controller makes this edit for a VirtualMachine, but only with the bridge and SR-IOV bindings.
	r.kubectl("patch", "vmi/late", "--type=json", "--patch="+thirdNIC, "--as="+lab.KubeVirtAccount+"controller")
	r.compareArrival("after a hot-plug", "198.18.2.2")
}

func (r *rig) compareArrival(when, address string) {
	r.t.Helper()
	var inStatus, inReport time.Time
	note := func(arrived *time.Time, group, resource string) {
		object, err := r.kube.RESTClient().Get().AbsPath("/apis", group, "namespaces", r.ns, resource, "late").DoRaw(r.t.Context())
		if err == nil && arrived.IsZero() && strings.Contains(string(object), `"`+address+`"`) {
			*arrived = time.Now()
		}
	}
	eventually.Within(r.t, 2*limit, "the address "+address, func() error {
		note(&inStatus, "kubevirt.io/v1", "virtualmachineinstances")
		note(&inReport, "weftnet.github.io/v1alpha1", "vminetworkreports")
		if inStatus.IsZero() || inReport.IsZero() {
			return fmt.Errorf("KubeVirt has it: %t, Weft has it: %t", !inStatus.IsZero(), !inReport.IsZero())
		}
		return nil
	})
	r.step("%s, the report has %s %+.1f s after KubeVirt's status", when, address, inReport.Sub(inStatus).Seconds())
}
