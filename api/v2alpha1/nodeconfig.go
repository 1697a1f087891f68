// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package v2alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// CiliumNetworkDriverNodeConfig configures the network driver on the node of the same name.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=ciliumnetworkdrivernodeconfigs,singular=ciliumnetworkdrivernodeconfig,scope=Cluster,shortName=ndnc,categories=cilium
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Accepted",type=string,JSONPath=`.status.conditions[?(@.type=="Accepted")].status`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,priority=1,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type CiliumNetworkDriverNodeConfig struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec CiliumNetworkDriverNodeConfigSpec `json:"spec"`
	// +optional
	Status CiliumNetworkDriverNodeConfigStatus `json:"status,omitzero"`
}

// CiliumNetworkDriverNodeConfigList is a list of node configurations.
//
// +kubebuilder:object:root=true
type CiliumNetworkDriverNodeConfigList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`

	Items []CiliumNetworkDriverNodeConfig `json:"items"`
}

// CiliumNetworkDriverNodeConfigSpec defines the devices and pools that a node advertises.
type CiliumNetworkDriverNodeConfigSpec struct {
	// DriverName is the DRA driver's name: a lower-case DNS subdomain of at most 63 characters.
	//
	// +optional
	// +kubebuilder:default="networkdriver.cilium.io"
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self == '' || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",message="driverName must be a lower-case DNS subdomain, such as networkdriver.cilium.io"
	DriverName string `json:"driverName,omitempty"`
	// DRARegistrationRetryInterval is the delay between kubelet registration attempts, in seconds. 0
	// selects the default.
	//
	// +optional
	// +kubebuilder:default=1
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=3600
	DRARegistrationRetryInterval int64 `json:"draRegistrationRetryInterval,omitempty"`
	// DRARegistrationTimeout is the timeout of one attempt, in seconds. 0 selects the default.
	//
	// +optional
	// +kubebuilder:default=5
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=3600
	DRARegistrationTimeout int64 `json:"draRegistrationTimeout,omitempty"`
	// DRARegistrationMaxAttempts is the number of attempts before the driver reports itself degraded
	// and retries every 30 seconds. 0 selects the default.
	//
	// +optional
	// +kubebuilder:default=10
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=1000000
	DRARegistrationMaxAttempts int64 `json:"draRegistrationMaxAttempts,omitempty"`
	// DeviceManagerConfigs enables and configures device discovery.
	//
	// +optional
	DeviceManagerConfigs *DeviceManagerConfigs `json:"deviceManagerConfigs,omitempty"`
	// Pools groups the devices to advertise. Order does not matter.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=64
	Pools []DevicePool `json:"pools,omitempty"`
}

// DeviceManagerConfigs configures each device manager. Absent managers are disabled.
type DeviceManagerConfigs struct {
	// SRIOV advertises SR-IOV virtual functions (VFs).
	//
	// +optional
	SRIOV *SRIOVConfig `json:"sriov,omitempty"`
	// Dummy advertises dummy links, for trying the driver without hardware.
	//
	// +optional
	Dummy *DummyConfig `json:"dummy,omitempty"`
	// HostNIC advertises whole host interfaces.
	//
	// +optional
	HostNIC *HostNICConfig `json:"hostNIC,omitempty"`
	// RDMA advertises InfiniBand and other RDMA devices, without their network links.
	//
	// +optional
	RDMA *RDMAConfig `json:"rdma,omitempty"`
}

// RDMAConfig configures the device manager for RDMA devices.
type RDMAConfig struct {
	// Enabled turns the manager on.
	//
	// +optional
	Enabled bool `json:"enabled,omitempty"`
}

// HostNICConfig configures the device manager for whole host interfaces.
type HostNICConfig struct {
	// Enabled turns the manager on.
	//
	// +optional
	Enabled bool `json:"enabled,omitempty"`
	// IfNames lists the interfaces. Each is advertised only while it is down and unused.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=15
	IfNames []string `json:"ifNames,omitempty"`
}

// SRIOVConfig configures the SR-IOV device manager.
type SRIOVConfig struct {
	// Enabled turns the manager on.
	//
	// +optional
	Enabled bool `json:"enabled,omitempty"`
	// SysBusPCIDevPath is accepted for compatibility and ignored. Set networkDriver.sysfs in the agent
	// configuration instead.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	// +kubebuilder:validation:Pattern=`^(/.*)?$`
	SysBusPCIDevPath string `json:"sysBusPCIDevPath,omitempty"`
	// Ifaces lists the physical functions (PFs) on which to create VFs. Existing VFs of other PFs are
	// also advertised if a pool matches them.
	//
	// +optional
	// +listType=map
	// +listMapKey=ifName
	// +kubebuilder:validation:MaxItems=256
	Ifaces []SRIOVInterface `json:"ifaces,omitempty"`
}

// SRIOVInterface is a physical function.
type SRIOVInterface struct {
	// IfName is the PF's interface name on the host.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=15
	// +kubebuilder:validation:XValidation:rule="!(self in ['.', '..']) && !self.matches('[/:[:space:]]')",message="ifName must be an interface name: neither . nor .., without slash, colon and white space"
	IfName string `json:"ifName"`
	// VFCount is the number of VFs to create. 0 leaves the PF unchanged.
	//
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=65535
	VFCount int `json:"vfCount,omitempty"`
}

// DummyConfig configures the dummy device manager.
type DummyConfig struct {
	// Enabled turns the manager on.
	//
	// +optional
	Enabled bool `json:"enabled,omitempty"`
	// Count is the number of links, named dummy0 to dummy<count-1>.
	//
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4096
	Count int `json:"count,omitempty"`
}

// DevicePool is a named set of devices.
type DevicePool struct {
	// Name is a lower-case DNS subdomain of at most 64 characters. In ResourceSlices the pool is
	// <node>/<name>, and the device attribute "pool" has this name.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=64
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')",message="name must be a lower-case DNS subdomain, such as fast-net"
	Name string `json:"name"`
	// Filter selects the pool's devices. An empty filter ({}) selects all. A pool without a filter is
	// not published.
	//
	// +optional
	Filter *DeviceFilter `json:"filter,omitempty"`
	// AllowVFIO lets claims on this pool use the parameters driver and vhostNet.
	//
	// +optional
	AllowVFIO bool `json:"allowVFIO,omitempty"`
	// AllowTrust lets claims on this pool turn trust on and spoofchk off. Their pods can then impersonate
	// other hosts and receive their traffic.
	//
	// +optional
	AllowTrust bool `json:"allowTrust,omitempty"`
	// Shared lets any number of claims use each device at once. The filter's deviceManagers must be
	// [rdma], and the cluster needs the feature gate DRAConsumableCapacity.
	//
	// +optional
	Shared bool `json:"shared,omitempty"`
}

// DeviceFilter matches a device if every non-empty field contains the device's exact value.
type DeviceFilter struct {
	// DeviceManagers matches the device manager: sr-iov, host-nic, rdma or dummy.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=63
	DeviceManagers []string `json:"deviceManagers,omitempty"`
	// IfNames matches the device's interface name. A name may appear in only one pool.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=15
	// +kubebuilder:validation:XValidation:rule="self.all(n, !(n in ['.', '..']) && !n.matches('[/:[:space:]]'))",message="ifNames must be interface names: neither . nor .., without slash, colon and white space"
	IfNames []string `json:"ifNames,omitempty"`
	// PFNames matches the interface name of a VF's physical function.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=15
	// +kubebuilder:validation:XValidation:rule="self.all(n, !(n in ['.', '..']) && !n.matches('[/:[:space:]]'))",message="pfNames must be interface names: neither . nor .., without slash, colon and white space"
	PFNames []string `json:"pfNames,omitempty"`
	// ParentIfNames is accepted for compatibility. VFs ignore it, and other devices never match it.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=15
	// +kubebuilder:validation:XValidation:rule="self.all(n, !(n in ['.', '..']) && !n.matches('[/:[:space:]]'))",message="parentIfNames must be interface names: neither . nor .., without slash, colon and white space"
	ParentIfNames []string `json:"parentIfNames,omitempty"`
	// PCIAddrs are PCI addresses with domain, in lower case: 0000:03:00.2.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=16
	// +kubebuilder:validation:XValidation:rule="self.all(a, a.matches('^[0-9a-f]{4,8}:[0-9a-f]{2}:[01][0-9a-f][.][0-7]$'))",message="pciAddrs must be PCI addresses with domain, in lower case, such as 0000:03:00.2"
	PCIAddrs []string `json:"pciAddrs,omitempty"`
	// VendorIDs matches the PCI vendor ID, such as 0x15b3.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=6
	// +kubebuilder:validation:XValidation:rule="self.all(i, i.matches('^0x[0-9a-f]{4}$'))",message="vendorIDs must be 0x and four hexadecimal digits in lower case, such as 0x15b3"
	VendorIDs []string `json:"vendorIDs,omitempty"`
	// DeviceIDs matches the PCI device ID, such as 0x101e.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=6
	// +kubebuilder:validation:XValidation:rule="self.all(i, i.matches('^0x[0-9a-f]{4}$'))",message="deviceIDs must be 0x and four hexadecimal digits in lower case, such as 0x101e"
	DeviceIDs []string `json:"deviceIDs,omitempty"`
	// Drivers matches the kernel driver, such as mlx5_core or vfio-pci.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=64
	Drivers []string `json:"drivers,omitempty"`
}

// CiliumNetworkDriverNodeConfigStatus is the state observed by the agent.
type CiliumNetworkDriverNodeConfigStatus struct {
	// Conditions are of the types Accepted and Ready.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Types of conditions of a node configuration.
const (
	ConditionAccepted = "Accepted" // False: the spec is invalid and the last valid one stays active
	ConditionReady    = "Ready"    // False: the message names the pools and PFs that are affected
)
