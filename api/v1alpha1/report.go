// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// NodeLabel holds the name of the node that writes a report.
const NodeLabel = Group + "/node"

// Condition types of a report.
const (
	// ConditionReadable is true if the agent can read the VM's libvirt domain.
	ConditionReadable = "Readable"
	// ConditionStatusAgrees is false if the VMI's own status has been wrong for several minutes.
	ConditionStatusAgrees = "StatusAgrees"
)

// VMINetworkReport shows the network interfaces of the VirtualMachineInstance with the same name.
// The Weft agent on the VM's node writes it, and it is deleted with the VirtualMachineInstance.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:shortName=vminr
// +kubebuilder:printcolumn:name="IP",type=string,JSONPath=`.status.interfaces[0].ipAddress`
// +kubebuilder:printcolumn:name="Addresses",type=string,JSONPath=`.status.addresses`
// +kubebuilder:printcolumn:name="Guest Agent",type=string,JSONPath=`.status.guestAgent`
// +kubebuilder:printcolumn:name="Readable",type=string,JSONPath=`.status.conditions[?(@.type=="Readable")].status`
// +kubebuilder:printcolumn:name="Agrees",type=string,JSONPath=`.status.conditions[?(@.type=="StatusAgrees")].status`
// +kubebuilder:printcolumn:name="Warning",type=string,JSONPath=`.status.warnings[0].code`
// +kubebuilder:printcolumn:name="Node",type=string,priority=1,JSONPath=`.status.node`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type VMINetworkReport struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitzero"`

	// Status is the observed state. It is not a subresource, so one request creates a full report.
	Status ReportStatus `json:"status"`
}

// ReportStatus is the observed network state of a VM.
type ReportStatus struct {
	// Node is the node that runs the VM.
	Node string `json:"node"`
	// Pod is the name of the virt-launcher pod.
	Pod string `json:"pod,omitempty"`
	// State is running, paused, off or unknown. A guest that is frozen for a snapshot is paused.
	State string `json:"state"`
	// GuestAgent is connected, silent (its data is stale), disconnected or unknown.
	GuestAgent string `json:"guestAgent"`
	// Addresses summarizes the first named interfaces as name=address, for display.
	Addresses string `json:"addresses,omitempty"`
	// Interfaces lists the merged interfaces, starting with the primary network.
	// +kubebuilder:validation:MaxItems=256
	Interfaces []Interface `json:"interfaces,omitempty"`
	// Warnings lists current problems, such as the reason for a missing address.
	// +kubebuilder:validation:MaxItems=17
	Warnings []Warning `json:"warnings,omitempty"`
	// Differences lists the lasting errors in the VirtualMachineInstance's status.interfaces.
	// +kubebuilder:validation:MaxItems=17
	Differences []string `json:"differences,omitempty"`
	// Conditions are Readable and StatusAgrees.
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Interface has the fields of a VirtualMachineInstance status entry, and the origin of each value.
type Interface struct {
	// Name is the interface's name in the spec. It is empty if only the guest has the interface.
	Name string `json:"name,omitempty"`
	// MAC is the hardware address.
	MAC string `json:"mac,omitempty"`
	// IP is the first of ipAddresses.
	IP string `json:"ipAddress,omitempty"`
	// IPs lists the addresses, without prefix lengths.
	// +kubebuilder:validation:MaxItems=32
	IPs []string `json:"ipAddresses,omitempty"`
	// ObservedAddresses lists the addresses seen in the guest's ARP and neighbour discovery packets, if
	// vmi.observedAddresses is on and no other source has one. The guest chooses them, and they may be
	// out of date.
	// +kubebuilder:validation:MaxItems=8
	ObservedAddresses []string `json:"observedAddresses,omitempty"`
	// PodInterfaceName is the link's name in the launcher pod.
	PodInterfaceName string `json:"podInterfaceName,omitempty"`
	// InterfaceName is the link's name in the guest.
	InterfaceName string `json:"interfaceName,omitempty"`
	// InfoSource lists the sources that know the interface: domain, guest-agent, multus-status, pod-status.
	InfoSource string `json:"infoSource,omitempty"`
	// QueueCount is the number of device queues.
	QueueCount int32 `json:"queueCount,omitempty"`
	// LinkState is up or down.
	LinkState string `json:"linkState,omitempty"`
	// Values gives the origin of each value above.
	Values []Value `json:"values,omitempty"`
	// Rejected lists values that were not used, such as a guest's address behind masquerade.
	Rejected []Value `json:"rejected,omitempty"`
}

// Value is a field value with its origin.
type Value struct {
	// Field is the name of the interface field.
	Field string `json:"field"`
	// Value is empty if the rule cleared the field.
	Value string `json:"value,omitempty"`
	// Source is where the value was read, such as pod-cache or guest-agent.
	Source string `json:"source"`
	// Rule is the merge rule that chose or rejected the value.
	Rule string `json:"rule"`
}

// Warning describes a problem with a VM's interfaces.
type Warning struct {
	// Code is a stable identifier, such as no-address.
	Code string `json:"code"`
	// Interface is the affected interface. It is empty if the warning concerns the whole VM.
	Interface string `json:"interface,omitempty"`
	// Text describes the problem.
	Text string `json:"text"`
}

// VMINetworkReportList is a list of reports.
//
// +kubebuilder:object:root=true
type VMINetworkReportList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitzero"`

	Items []VMINetworkReport `json:"items"`
}
