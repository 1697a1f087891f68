// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/test/lab"
)

// shownSelector matches a selector as a YAML block, as a quoted YAML value, or as code in a sentence.
var shownSelector = regexp.MustCompile("expression: >\n((?: +(?:device)?\\..*\n)+)|expression: '([^']+)'|`(device\\.attributes[^`]+)`")

// manualSelectors returns the selectors of the manual and the examples.
func manualSelectors(t *testing.T) (all []string) {
	t.Helper()
	for _, dir := range []string{"docs", "examples"} {
		noError(t, fs.WalkDir(os.DirFS("../../.."), dir, func(name string, _ fs.DirEntry, err error) error {
			if ext := path.Ext(name); ext != ".md" && ext != ".yaml" {
				return err
			}
			text := repoFile(t, name)
			for _, m := range shownSelector.FindAllStringSubmatch(text, -1) {
				all = append(all, strings.Join(strings.Fields(m[1]+m[2]+m[3]), " "))
			}
			if rest := shownSelector.ReplaceAllString(text, ""); strings.Contains(rest, "device.attributes") {
				t.Errorf("%s has a selector that this test does not recognize", name)
			}
			return err
		}))
	}
	return all
}

// newUnlikeNode offers VFs, dummy links, whole NICs with and without RDMA or PCI, and RDMA devices of three kinds.
func newUnlikeNode(t *testing.T) *draNode {
	t.Helper()
	n := newNode(t, draCluster(t), "unlike-node")
	links := []string{"plain0", "virtio0"}
	addNIC := func(addr pci.Addr, name, rdma string) {
		n.host.AddPF(addr, name, 0)
		n.host.ChangeFunction(addr, func(f *pci.Function) { f.RDMA = rdma })
		n.host.ChangeLink(kernel.Namespace{}, name, func(l *kernel.Link) { l.Up = false })
	}

	n.host.AddPF("0000:04:00.0", "ens1f1", 8)
	addNIC("0000:20:00.0", "plain0", "")
	n.host.AddLink(kernel.Namespace{}, kernel.Link{Name: "virtio0", Kind: "device", Parent: "virtio/virtio1"})
	for rail := range railCount {
		name := fmt.Sprint("rail", rail)
		addNIC(pci.Addr(fmt.Sprintf("0000:3%d:00.0", rail)), name, fmt.Sprint("mlx5_1", rail))
		links = append(links, name)
	}
	addNIC("0000:42:00.0", "efa0", "efa_0")
	n.host.ChangeFunction("0000:42:00.0", func(f *pci.Function) { f.Driver = "efa" })
	n.host.SetRDMADevices(
		pci.RDMAInfo{Name: "mlx5_0", PCI: "0000:41:00.0", LinkLayer: "InfiniBand", PortState: pci.PortActive, Verbs: "uverbs0"},
		pci.RDMAInfo{Name: "efa_0", PCI: "0000:42:00.0", LinkLayer: "Unspecified", PortState: pci.PortActive, Verbs: "uverbs1"},
		pci.RDMAInfo{Name: "rxe0", Software: true, LinkLayer: "Ethernet", PortState: "DOWN", Verbs: "uverbs2"},
	)

	vf := func(i int) string { return fmt.Sprintf("{pciAddrs: [%q]}", kerneltest.VFAddr("0000:03:00.0", i)) }
	n.start()
	n.configure(`{deviceManagerConfigs: {sriov: {enabled: true, ifaces: [{ifName: ens1f0, vfCount: 2}, {ifName: ens1f1, vfCount: 1}]},
		dummy: {enabled: true, count: 1}, rdma: {enabled: true}, hostNIC: {enabled: true, ifNames: [` + strings.Join(links, ", ") + `]}},
		pools: [{name: sriov-pool, filter: ` + vf(0) + `}, {name: vfs, filter: ` + vf(1) + `}, {name: dummies, filter: {deviceManagers: [dummy]}},
		{name: second-port, filter: {deviceManagers: [sr-iov], pfNames: [ens1f1]}},
		{name: rdma, filter: {deviceManagers: [rdma]}}, {name: rails, filter: {deviceManagers: [host-nic]}}]}`)
	return n
}

// With allocationMode All, the scheduler evaluates a selector for every device, and an error stops the pod.
// adminAccess leaves the devices free for the next selector.
func TestDRASelectorsOfTheManual(t *testing.T) {
	n := newUnlikeNode(t)
	ns := lab.Namespace(t)
	n.addGPUs(ns)
	n.applyUntilEnd(ns, "{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: any-device}, spec: {}}")
	_, err := lab.Cluster(t).Kubectl(t.Context(), "", "label", "namespace", ns, "resource.kubernetes.io/admin-access=true")
	noError(t, err)
	selectors := manualSelectors(t)
	if len(selectors) == 0 {
		t.Fatal("found no selectors")
	}
	for i, selector := range selectors {
		if !strings.HasPrefix(selector, "device.driver") { // then its class has tested the driver
			selector = `device.driver == "` + draDriver + `" && ` + selector
		}
		t.Log(i, selector)
		pod := fmt.Sprint("selector-", i)
		request := "{name: a, exactly: {deviceClassName: any-device, allocationMode: All, adminAccess: true, " +
			"selectors: [{cel: {expression: '" + selector + "'}}]}}"
		lab.Apply(t, fmt.Sprintf(sharingPod, pod, "requests: ["+request+"]"), "--namespace="+ns)
		bound(t, n.kube, ns, pod)
	}
}
