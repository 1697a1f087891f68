// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"encoding/json"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/vmistatus"
)

// Limits of a report. The CRD's schema enforces the same list lengths.
const (
	maxInterfaces = 256
	maxReportSize = 60 << 10 // bytes of JSON; the conditions add less than 4 KiB
	maxSummary    = 4        // interfaces in the Addresses column
)

// ReportStatus converts m to the status of a VMINetworkReport, without conditions.
func (m *VM) ReportStatus() v1alpha1.ReportStatus {
	value := func(v vmistatus.Value) v1alpha1.Value { return v1alpha1.Value(v) }
	s := v1alpha1.ReportStatus{
		Node:        m.Node,
		Pod:         m.Pod,
		State:       m.State,
		GuestAgent:  m.Agent,
		Addresses:   m.addressSummary(),
		Differences: m.Differs,
		Warnings: convert(m.Warnings, func(w vmistatus.Warning) v1alpha1.Warning {
			return v1alpha1.Warning{Code: string(w.Code), Interface: w.Interface, Text: w.Text}
		}),
		Interfaces: convert(m.Interfaces, func(i Interface) v1alpha1.Interface {
			return v1alpha1.Interface{
				Name:              i.Name,
				MAC:               i.MAC,
				IP:                i.IP,
				IPs:               i.IPs[:min(len(i.IPs), vmistatus.MaxAddresses)],
				ObservedAddresses: i.Observed,
				PodInterfaceName:  i.PodInterfaceName,
				InterfaceName:     i.InterfaceName,
				InfoSource:        i.InfoSource,
				QueueCount:        i.QueueCount,
				LinkState:         i.LinkState,
				Values:            convert(i.Values, value),
				Rejected:          convert(i.Rejected, value),
			}
		}),
	}

	shrink(&s)
	return s
}

// shrink enforces the limits. It drops explanations first, then messages, then trailing interfaces.
func shrink(s *v1alpha1.ReportStatus) {
	tooLarge := func() bool {
		text, err := json.Marshal(s)
		return err != nil || len(text) > maxReportSize
	}
	if len(s.Warnings) <= maxMessages && len(s.Interfaces) <= maxInterfaces && !tooLarge() {
		return
	}
	notice := v1alpha1.Warning{Code: string(vmistatus.SizeLimit), Text: "this report was truncated; run weft explain vmi on the VM's node for the full data"}
	s.Warnings = append(s.Warnings[:min(len(s.Warnings), maxMessages)], notice)
	s.Interfaces = s.Interfaces[:min(len(s.Interfaces), maxInterfaces)]
	if tooLarge() {
		for i := range s.Interfaces {
			s.Interfaces[i].Values = nil
			s.Interfaces[i].Rejected = nil
		}
	}
	if tooLarge() {
		s.Warnings = []v1alpha1.Warning{notice}
		s.Differences = s.Differences[:min(len(s.Differences), 1)]
	}
	for len(s.Interfaces) > 0 && tooLarge() {
		s.Interfaces = s.Interfaces[:len(s.Interfaces)/2]
	}
}

func (m *VM) addressSummary() string {
	var parts []string
	for _, i := range m.Interfaces {
		if len(i.Observed) > 0 {
			i.IP = MarkObserved(i.Observed[0])
		}
		if i.Name != "" && i.IP != "" {
			parts = append(parts, i.Name+"="+i.IP)
		}
	}
	if len(parts) > maxSummary {
		parts = append(parts[:maxSummary], "…")
	}
	return clip(strings.Join(parts, ","))
}

// FromReport converts a report back. Reports have no read times, which would need constant writes.
func FromReport(r *v1alpha1.VMINetworkReport) *VM {
	s := &r.Status
	value := func(v v1alpha1.Value) vmistatus.Value { return vmistatus.Value(v) }
	m := &VM{
		Namespace: r.Namespace,
		Name:      r.Name,
		Node:      s.Node,
		Pod:       s.Pod,
		State:     s.State,
		Agent:     s.GuestAgent,
		Differs:   list(s.Differences),
		Warnings: convert(s.Warnings, func(w v1alpha1.Warning) vmistatus.Warning {
			return vmistatus.Warning{Code: vmistatus.Code(w.Code), Interface: w.Interface, Text: w.Text}
		}),
		Interfaces: convert(s.Interfaces, func(i v1alpha1.Interface) Interface {
			return Interface{vmistatus.Interface{
				Name:             i.Name,
				MAC:              i.MAC,
				IP:               i.IP,
				IPs:              i.IPs,
				PodInterfaceName: i.PodInterfaceName,
				InterfaceName:    i.InterfaceName,
				InfoSource:       i.InfoSource,
				QueueCount:       i.QueueCount,
				LinkState:        i.LinkState,
			}, convert(i.Values, value), convert(i.Rejected, value), i.ObservedAddresses}
		}),
	}

	if owner := metav1.GetControllerOf(r); owner != nil {
		m.UID = string(owner.UID)
	}
	if c := meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionReadable); c != nil && c.Status == metav1.ConditionFalse {
		m.Fault = c.Message
	}
	return m
}
