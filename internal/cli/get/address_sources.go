// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/kube/podsandbox"
	"github.com/weftnet/weft/internal/vm/snapshot"
	"github.com/weftnet/weft/vmistatus"
)

const claimKind = "resourceclaim"

// parseIP accepts an address with or without a prefix length. It returns the zero Addr on error.
func parseIP(text string) netip.Addr {
	text, _, _ = strings.Cut(text, "/")
	ip, _ := netip.ParseAddr(text)
	return ip.Unmap().WithZone("")
}

// add appends one copy of a per IP address, in canonical notation.
func (l *AddressList) add(a Address, meta *metav1.ObjectMeta, mac string, ips []string) {
	a.Namespace = meta.Namespace
	a.Name = meta.Name
	a.labels = meta.Labels
	a.deleted = meta.DeletionTimestamp != nil
	a.Controller = cluster.ControllerOf(meta)
	a.workload = cmp.Or(a.workload, a.Holder())
	if parsed, err := net.ParseMAC(mac); err == nil && slices.Max(parsed) > 0 { // an unconfigured VF has all zeros
		a.MAC = parsed.String()
	}
	for _, text := range ips {
		if ip := parseIP(text); ip.IsValid() {
			a.IP = ip.String()
			l.Addresses = append(l.Addresses, a)
		}
	}
	if a.IP == "" && a.MAC != "" {
		l.Addresses = append(l.Addresses, a)
	}
}

func (l *AddressList) addPod(pod *corev1.Pod) {
	if pod.Spec.HostNetwork || facts.Finished(pod.Status.Phase) {
		return
	}

	a := Address{Kind: "pod", Node: pod.Spec.NodeName}
	if pod.Annotations[corev1.MirrorPodAnnotationKey] == "" { // a static pod outlives the UID of its mirror
		a.podUID = string(pod.UID)
	}
	for _, owner := range pod.OwnerReferences {
		if owner.Kind == "VirtualMachineInstance" {
			a.workload = "vmi " + pod.Namespace + "/" + owner.Name
		}
	}

	entries, err := netstatus.Parse(pod.Annotations)
	if err != nil {
		l.skip(fmt.Sprintf("secondary addresses of pod %s/%s", pod.Namespace, pod.Name), "its network-status annotation is invalid")
	}
	if cluster.StaleStatus(pod) != "" {
		if !podsandbox.Exists(pod) {
			l.addUnconfirmed(pod, entries)
			return
		}
		entries = nil
	}
	if !slices.ContainsFunc(entries, func(e netstatus.Entry) bool { return e.Default }) { // started without Weft
		for _, ip := range pod.Status.PodIPs {
			l.add(a, &pod.ObjectMeta, "", []string{ip.IP})
		}
	}

	for _, e := range entries {
		a.Network, a.Interface = e.Name, e.Interface
		l.add(a, &pod.ObjectMeta, e.MAC, e.IPs)
	}
}

func (l *AddressList) addUnconfirmed(pod *corev1.Pod, entries []netstatus.Entry) {
	var found AddressList
	for _, e := range entries {
		if facts.IsNAD(e.Name) {
			found.add(Address{Network: e.Name, Kind: "pod", Node: pod.Spec.NodeName}, &pod.ObjectMeta, e.MAC, e.IPs)
		}
	}
	l.Unconfirmed = append(l.Unconfirmed, found.Addresses...)
}

// addressedClaim is the part of a ResourceClaim that describes its interfaces.
type addressedClaim struct {
	Metadata metav1.ObjectMeta
	Status   struct {
		ReservedFor []struct{ Name, UID string }
		Devices     []struct {
			Pool, Device string
			NetworkData  struct {
				InterfaceName, HardwareAddress string
				IPs                            []string
			}
		}
		Allocation struct {
			Devices struct {
				Results []struct{ Request, Pool, Device string }
				Config  []struct {
					Requests []string
					Opaque   struct{ Parameters json.RawMessage }
				}
			}
		}
	}
}

// vlan returns the VLAN requested for a device, or 0. Later configurations override earlier ones.
func (c *addressedClaim) vlan(pool, device string) int {
	var parameters struct{ VLAN int }
	allocation := &c.Status.Allocation.Devices
	for _, r := range allocation.Results {
		if r.Pool != pool || r.Device != device {
			continue
		}
		parent, _, _ := strings.Cut(r.Request, "/")
		for _, config := range allocation.Config {
			if len(config.Requests) == 0 || slices.Contains(config.Requests, r.Request) || slices.Contains(config.Requests, parent) {
				_ = json.Unmarshal(config.Opaque.Parameters, &parameters) // other drivers have other formats
			}
		}
	}
	return parameters.VLAN
}

func (l *AddressList) addClaim(c *addressedClaim) {
	for _, d := range c.Status.Devices {
		a := Address{Kind: claimKind, Network: "pool:" + d.Pool, Interface: d.NetworkData.InterfaceName}
		if node, pool, ok := strings.Cut(d.Pool, "/"); ok {
			a.Node = node
			a.Network = "pool:" + pool
		}
		if vlan := c.vlan(d.Pool, d.Device); vlan != 0 {
			a.Network += ",vlan:" + strconv.Itoa(vlan)
		}
		if users := c.Status.ReservedFor; len(users) > 0 {
			a.workload = "pod " + c.Metadata.Namespace + "/" + users[0].Name
			a.podUID = users[0].UID
		}
		l.add(a, &c.Metadata, d.NetworkData.HardwareAddress, d.NetworkData.IPs)
	}
}

// addressedVMI is the part of a VirtualMachineInstance that describes its interfaces.
type addressedVMI struct {
	Metadata metav1.ObjectMeta
	Spec     struct {
		Networks []struct {
			Name   string
			Multus struct{ NetworkName string }
		}
	}
	Status struct {
		Phase, NodeName string
		Interfaces      []struct {
			Name, InterfaceName, MAC, IPAddress string
			IPAddresses                         []string
		}
	}
}

// addVMI adds the addresses in the VMI's status, and those in its report that were only observed.
func (l *AddressList) addVMI(v *addressedVMI, report *snapshot.VM) {
	if facts.Finished(v.Status.Phase) {
		return
	}

	networks := map[string]string{}
	for _, n := range v.Spec.Networks {
		nad := n.Multus.NetworkName
		if nad != "" && !strings.Contains(nad, "/") {
			nad = v.Metadata.Namespace + "/" + nad
		}
		networks[n.Name] = nad
	}

	observed := slices.DeleteFunc(report.Interfaces, func(o snapshot.Interface) bool { return len(o.Observed) == 0 })
	for _, i := range v.Status.Interfaces {
		if len(i.IPAddresses) == 0 {
			i.IPAddresses = []string{i.IPAddress}
		}
		same := func(o snapshot.Interface) bool { return o.Name == i.Name }
		if slices.ContainsFunc(i.IPAddresses, vmistatus.IsUsable) {
			observed = slices.DeleteFunc(observed, same)
		} else if slices.ContainsFunc(observed, same) {
			continue
		}
		a := Address{Kind: "vmi", Network: networks[i.Name], Interface: cmp.Or(i.InterfaceName, i.Name), Node: v.Status.NodeName}
		l.add(a, &v.Metadata, i.MAC, i.IPAddresses)
	}

	for _, o := range observed {
		a := Address{Kind: "vmi", Network: networks[o.Name], Interface: o.Name, Node: v.Status.NodeName, Observed: true}
		l.add(a, &v.Metadata, o.MAC, o.Observed)
	}
}
