// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmistatus

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	v1 "kubevirt.io/api/core/v1"
)

// NetworkStatusAnnotation is the key of the pod annotation that lists attached networks.
const NetworkStatusAnnotation = "k8s.v1.cni.cncf.io/network-status"

const (
	defaultPodInterface  = "eth0"
	maxNetworkStatus     = 1 << 20
	maxNetworkStatusNets = 1024
)

// PodNetwork is one element of a pod's network-status.
type PodNetwork struct {
	// Name of the NetworkAttachmentDefinition with its namespace, or of the default network.
	Name string `json:"name"`
	// Interface is the link's name in the pod.
	Interface string `json:"interface"`
	// MAC is the link's MAC.
	MAC string `json:"mac"`
	// Default marks the pod's default network.
	Default bool `json:"default"`
	// IPs are its addresses in the pod.
	IPs []string `json:"ips"`
}

// ParseNetworkStatus parses the annotation, which may be empty. It returns no partial result on error.
func ParseNetworkStatus(text string) ([]PodNetwork, error) {
	if len(text) > maxNetworkStatus {
		return nil, fmt.Errorf("annotation %s: it has %d bytes, more than %d", NetworkStatusAnnotation, len(text), maxNetworkStatus)
	}
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	var all []*PodNetwork
	if err := json.NewDecoder(bytes.NewReader([]byte(text))).Decode(&all); err != nil {
		return nil, fmt.Errorf("annotation %s: %w", NetworkStatusAnnotation, plainJSON(err))
	}
	if !json.Valid([]byte(text)) {
		return nil, fmt.Errorf("annotation %s: unexpected text after the list", NetworkStatusAnnotation)
	}
	if len(all) > maxNetworkStatusNets {
		return nil, fmt.Errorf("annotation %s: it lists %d networks, more than %d", NetworkStatusAnnotation, len(all), maxNetworkStatusNets)
	}
	networks := make([]PodNetwork, 0, len(all))
	for _, n := range all {
		if n != nil {
			networks = append(networks, *n)
		}
	}
	return networks, nil
}

// UpdateFromPod applies the launcher pod's network-status to vmi.Status.Interfaces, as virt-controller
// does. It replaces the list only if the result is not [Equal] to it. A malformed annotation returns
// an error and removes nothing.
func UpdateFromPod(vmi *v1.VirtualMachineInstance, pod *corev1.Pod) error {
	interfaces, err := FromPodStatus(vmi, pod)
	if !Equal(vmi.Status.Interfaces, interfaces) {
		vmi.Status.Interfaces = interfaces
	}
	if err != nil {
		return fmt.Errorf("pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}
	return nil
}

// FromPodStatus returns the list that UpdateFromPod would set, without modifying vmi.
func FromPodStatus(vmi *v1.VirtualMachineInstance, pod *corev1.Pod) ([]Interface, error) {
	c, err := newPodMatcher(vmi, pod)
	return c.interfaces(), err
}

func newPodMatcher(vmi *v1.VirtualMachineInstance, pod *corev1.Pod) (*podMatcher, error) {
	text, found := pod.Annotations[NetworkStatusAnnotation]
	listed, err := ParseNetworkStatus(text)
	c := &podMatcher{vmi: vmi, listed: listed, known: found && err == nil, broken: err != nil}
	c.split()
	c.resolve()
	return c, err
}

// ReportOf derives a MultusReport from the launcher pod. The primary network and resource claim
// networks keep their previous multus-status mark.
func ReportOf(vmi *v1.VirtualMachineInstance, pod *corev1.Pod) *MultusReport {
	c, err := newPodMatcher(vmi, pod)
	r := &MultusReport{Err: err, MACs: map[string]string{}}
	for _, e := range c.interfaces() {
		if e.Name != "" && ContainsInfoSource(e.InfoSource, SourceMultusStatus) {
			r.Names = append(r.Names, e.Name)
		}
	}
	for i, p := range c.found {
		if p != nil {
			r.MACs[c.secondaries[i].Name] = p.MAC
		}
	}
	return r
}

// AddressesOf returns the addresses in the launcher pod's network-status that virt-handler would store
// in the pod interface cache, by network name. It omits those that KubeVirt does not pass to the guest:
// all on SR-IOV, and IPv6 with bridge binding. A malformed annotation has none.
func AddressesOf(vmi *v1.VirtualMachineInstance, pod *corev1.Pod) map[string][]string {
	listed, _ := ParseNetworkStatus(pod.Annotations[NetworkStatusAnnotation]) // ReportOf has the error
	networks := ResolvePodNetworks(vmi, listed)
	found := map[string][]string{}
	for _, i := range vmi.Spec.Domain.Devices.Interfaces {
		if networks[i.Name] == nil || i.SRIOV != nil {
			continue
		}
		for _, s := range networks[i.Name].IPs {
			if ip, ok := parseIP(s); ok && (i.Bridge == nil || ip.Is4()) {
				found[i.Name] = append(found[i.Name], s)
			}
		}
	}
	return found
}

// ResolvePodNetworks maps the VMI's network names to their network-status elements. The primary
// network maps to the default element.
func ResolvePodNetworks(vmi *v1.VirtualMachineInstance, listed []PodNetwork) map[string]*PodNetwork {
	c := podMatcher{vmi: vmi, listed: listed, known: true}
	c.split()
	c.resolve()
	found := map[string]*PodNetwork{}
	for i, p := range c.found {
		if p != nil {
			found[c.secondaries[i].Name] = p
		}
	}
	if i := slices.IndexFunc(listed, func(p PodNetwork) bool { return p.Default }); i >= 0 && c.primary != nil {
		found[c.primary.Name] = &listed[i]
	}
	return found
}

// podMatcher matches a VMI's networks to the elements of a network-status annotation.
type podMatcher struct {
	vmi    *v1.VirtualMachineInstance
	listed []PodNetwork
	known  bool // the annotation is present and valid
	broken bool // the annotation is malformed

	primary     *v1.Network
	secondaries []*v1.Network
	found       []*PodNetwork // parallel to secondaries; nil if not listed
	taken       []bool        // parallel to listed
	// hashed is set if the annotation lists the link of some secondary under its HashedName.
	hashed bool
	// ordinal is set if the annotation lists a link that is named after its position: net1, net2 and so on.
	// schemeName uses both to tell how this pod's links are named.
	ordinal bool
}

func (m *podMatcher) split() {
	m.primary = LookupDefault(m.vmi.Spec.Networks)
	for i := range m.vmi.Spec.Networks {
		if n := &m.vmi.Spec.Networks[i]; n.Multus != nil && !n.Multus.Default {
			m.secondaries = append(m.secondaries, n)
		}
	}
	m.found = make([]*PodNetwork, len(m.secondaries))
	m.taken = make([]bool, len(m.listed))
}

// resolve matches each secondary network in four passes: by hashed name, by ordinal name with the same
// or no NAD, by NAD alone, and, unless the pod uses hashed names, by ordinal name alone.
func (m *podMatcher) resolve() {
	for i := range m.listed {
		m.ordinal = m.ordinal || isOrdinal(m.listed[i].Interface)
	}
	m.find(func(i int, p *PodNetwork) bool { return p.Interface == HashedName(m.secondaries[i].Name) })
	m.hashed = slices.ContainsFunc(m.found, func(p *PodNetwork) bool { return p != nil })
	m.find(func(i int, p *PodNetwork) bool {
		return p.Interface == ordinalName(i) && (p.Name == "" || p.Name == m.nadName(i))
	})
	m.find(func(i int, p *PodNetwork) bool { return p.Name == m.nadName(i) && !isHashed(p.Interface) })
	if !m.hashed {
		m.find(func(i int, p *PodNetwork) bool { return p.Interface == ordinalName(i) })
	}
}

// find assigns each unmatched secondary the first free element that own accepts.
func (m *podMatcher) find(own func(int, *PodNetwork) bool) {
	for i := range m.secondaries {
		for j := range m.listed {
			p := &m.listed[j]
			if m.found[i] == nil && !m.taken[j] && !p.Default && own(i, p) {
				m.found[i] = p
				m.taken[j] = true
			}
		}
	}
}

// nadName returns the namespace/name of a secondary's NetworkAttachmentDefinition.
func (m *podMatcher) nadName(i int) string {
	name := m.secondaries[i].Multus.NetworkName
	if strings.Contains(name, "/") {
		return name
	}
	return m.vmi.Namespace + "/" + name
}

// interfaces lists the primary network, the secondaries, the claim networks, then entries that are not
// in the spec. Without a primary network it keeps the first entry that Merge chose, or the two would
// keep undoing each other.
func (m *podMatcher) interfaces() []Interface {
	var out []Interface
	if m.primary != nil {
		e, _ := m.previous(m.primary.Name)
		e.Name = m.primary.Name
		e.PodInterfaceName = m.primaryName(e.PodInterfaceName)
		out = append(out, e)
	}
	for i := range m.secondaries {
		if e, ok := m.secondary(i); ok {
			out = append(out, e)
		}
	}

	for i := range m.vmi.Spec.Networks {
		n := &m.vmi.Spec.Networks[i]
		if e, had := m.previous(n.Name); had && n != m.primary && (n.Multus == nil || n.Multus.Default) {
			out = append(out, e)
		}
	}
	for i := range m.vmi.Status.Interfaces {
		e := &m.vmi.Status.Interfaces[i]
		if !slices.ContainsFunc(m.vmi.Spec.Networks, func(n v1.Network) bool { return n.Name == e.Name }) {
			out = append(out, cloned(e))
		}
	}

	if before := m.vmi.Status.Interfaces; m.primary == nil && len(before) > 0 && before[0].Name != "" {
		if i := slices.IndexFunc(out, func(e Interface) bool { return e.Name == before[0].Name }); i > 0 {
			first := out[i]
			copy(out[1:], out[:i])
			out[0] = first
		}
	}
	return out
}

// secondary returns the entry of secondary i, or false if it has never been attached.
func (m *podMatcher) secondary(i int) (Interface, bool) {
	e, had := m.previous(m.secondaries[i].Name)
	e.Name = m.secondaries[i].Name
	found := m.found[i]
	switch {
	case m.broken:
		return e, had
	case found != nil:
		e.InfoSource = AddInfoSource(e.InfoSource, SourceMultusStatus)
		e.PodInterfaceName = found.Interface
		if found.MAC != "" && m.lacksMAC(&e) {
			e.MAC = clip(found.MAC)
		}
	default:
		e.InfoSource = RemoveInfoSource(e.InfoSource, SourceMultusStatus)
		e.InfoSource = RemoveInfoSource(e.InfoSource, SourcePodStatus)
	}
	if e.PodInterfaceName == "" {
		e.PodInterfaceName = m.schemeName(i)
	}
	return e, had || found != nil
}

// lacksMAC reports whether e is an SR-IOV device with no MAC in the spec, so that only network-status
// knows it. Merge keeps that MAC while the domain has the device.
func (m *podMatcher) lacksMAC(e *Interface) bool {
	return ContainsInfoSource(e.InfoSource, SourceDomain) &&
		slices.ContainsFunc(m.vmi.Spec.Domain.Devices.Interfaces, func(s v1.Interface) bool {
			return s.Name == e.Name && s.SRIOV != nil && s.MacAddress == ""
		})
}

// previous returns a copy of the network's current status entry.
func (m *podMatcher) previous(name string) (Interface, bool) {
	var best *Interface
	for i := range m.vmi.Status.Interfaces {
		e := &m.vmi.Status.Interfaces[i]
		if e.Name == name && (best == nil || compareInterfaces(*e, *best) < 0) {
			best = e
		}
	}
	if best == nil {
		return Interface{}, false
	}
	return cloned(best), true
}

func cloned(e *Interface) Interface {
	c := *e
	c.IPs = slices.Clone(e.IPs)
	return c
}

// primaryName returns the primary network's link name. Without a valid annotation it keeps the
// previous name.
func (m *podMatcher) primaryName(before string) string {
	for i := range m.listed {
		if p := &m.listed[i]; p.Default && p.Interface != "" {
			return p.Interface
		}
	}
	if before != "" && !m.known {
		return before
	}
	return defaultPodInterface
}

// schemeName returns the link name of secondary i under the pod's naming scheme.
func (m *podMatcher) schemeName(i int) string {
	if m.ordinal && !m.hashed {
		return ordinalName(i)
	}
	return HashedName(m.secondaries[i].Name)
}

func ordinalName(i int) string { return "net" + strconv.Itoa(i+1) }

func isOrdinal(name string) bool {
	digits, ok := strings.CutPrefix(name, "net")
	return ok && digits != "" && leadingDigits(digits) == digits
}

const hashedLetters = 11

// HashedName is the name that KubeVirt gives a secondary network's link in the pod.
func HashedName(network string) string {
	sum := sha256.Sum256([]byte(network))
	return "pod" + hex.EncodeToString(sum[:])[:hashedLetters]
}

func isHashed(name string) bool {
	hash, ok := strings.CutPrefix(name, "pod")
	return ok && len(hash) == hashedLetters && strings.Trim(hash, "0123456789abcdef") == ""
}
