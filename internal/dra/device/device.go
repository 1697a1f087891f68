// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package device

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/pci"
	"github.com/weftnet/weft/internal/ipam"
)

// ManagerType is a device manager's name in pool filters.
type ManagerType string

// The device managers.
const (
	SRIOV   ManagerType = "sr-iov"
	Dummy   ManagerType = "dummy"
	HostNIC ManagerType = "host-nic"
	// RDMA has devices without a link, which only CDI gives to containers.
	RDMA ManagerType = "rdma"
)

// Attributes are ResourceSlice attributes. Unqualified names are in the driver's domain.
type Attributes map[resourceapi.QualifiedName]resourceapi.DeviceAttribute

// AttributeDeviceID is the NPWG attribute for the PCI address that a NAD's plugin receives as deviceID.
const AttributeDeviceID resourceapi.QualifiedName = "k8s.cni.cncf.io/deviceID"

// AttributeRDMA says whether a device has an RDMA device. Package publish sets it to false where a device
// omits it, because a selector that reads a missing attribute stops the pod's scheduling on every node.
const AttributeRDMA resourceapi.QualifiedName = "rdma"

// AttributePortState is the state of an RDMA device's port.
const AttributePortState resourceapi.QualifiedName = "portState"

// Device is an immutable snapshot of one device. Its JSON is stored in records and claim statuses, and
// decoded by Manager.RestoreDevice.
type Device interface {
	// Name is a DNS label that identifies the device in slices and the inventory.
	Name() string
	Manager() ManagerType
	// Attributes excludes pool and deviceManager, which package publish adds.
	Attributes() Attributes
	// Matches applies every filter field except DeviceManagers.
	Matches(filter *v2alpha1.DeviceFilter) bool
	// Merge fills in fields that discovery cannot see while the link is in a pod.
	Merge(prepared Device) Device
	// Check returns an error if the device cannot support the configuration.
	Check(config v2alpha1.DeviceConfig) error
}

// Grouped is implemented by devices that can be in an IOMMU group.
type Grouped interface {
	// Group returns a name such as "IOMMU group 7", or "". If whole is true, no other pod may use a
	// device of the group.
	Group() (name string, whole bool)
}

// OnFunction is implemented by devices that can belong to a PCI function, which their JSON has under the key
// Addr. Two managers can find the same function, but only one may give it to pods.
type OnFunction interface {
	Function() pci.Addr
}

// FunctionOf returns a device's PCI function, or "".
func FunctionOf(dev Device) pci.Addr {
	if d, ok := dev.(OnFunction); ok {
		return d.Function()
	}
	return ""
}

// Conditional is implemented by devices that can be present but unusable.
type Conditional interface {
	// Unavailable returns why Prepare would reject the device, or "".
	Unavailable() string
}

// Saved is a device's state before Setup, in a format private to its manager.
type Saved = json.RawMessage

// Manager discovers and prepares one kind of device. It must be safe for concurrent use; callers
// serialize Setup and Free per device.
type Manager interface {
	Type() ManagerType
	// Run publishes the full inventory immediately and after each change, until ctx is done. A failing
	// device or PF does not stop it.
	Run(ctx context.Context, publish func([]Device)) error
	// RestoreDevice decodes a device's JSON. The device need not exist.
	RestoreDevice(data json.RawMessage) (Device, error)
	// Inspect returns the state that Free must restore, and changes nothing. The result is journaled
	// before Setup and passed to every later call for the allocation.
	Inspect(dev Device, config v2alpha1.DeviceConfig) (Saved, error)
	// Setup configures the device and returns its new snapshot. It is idempotent and completes an
	// interrupted Setup.
	Setup(ctx context.Context, dev Device, config v2alpha1.DeviceConfig, saved Saved) (Device, error)
	// Free undoes a complete or partial Setup. It is idempotent and succeeds if the device no longer
	// exists.
	Free(ctx context.Context, dev Device, config v2alpha1.DeviceConfig, saved Saved) error
	// Link finds the device's link in a namespace by identity, never by name alone. It returns
	// kernel.ErrNoLink if the link is not there.
	Link(ns kernel.Namespace, dev Device, saved Saved) (kernel.Link, error)
	// HostState returns the state to restore when the link leaves a pod.
	HostState(dev Device, saved Saved) kernel.LinkState
	// Nodes returns the device nodes of a device that has no link, such as /dev/vfio/N.
	Nodes(dev Device) []string
}

// Repairer is a Manager whose settings can be lost, for example when an administrator recreates a PF's
// VFs.
type Repairer interface {
	// Repair reapplies lost settings and writes nothing else. It runs before each hand-over and must
	// be cheap.
	Repair(ctx context.Context, rows []Allocation) error
}

// Repair passes each Repairer its rows.
func Repair(ctx context.Context, managers map[ManagerType]Manager, rows []Allocation) error {
	var errs []error
	for kind, m := range managers {
		repairer, ok := m.(Repairer)
		if !ok {
			continue
		}
		var own []Allocation
		for _, row := range rows {
			if row.Manager == kind {
				own = append(own, row)
			}
		}
		if len(own) > 0 {
			errs = append(errs, repairer.Repair(ctx, own))
		}
	}
	return errors.Join(errs...)
}

// Monitor is a Manager whose prepared devices can stop carrying traffic.
type Monitor interface {
	// Health returns why a prepared device cannot carry traffic, or nil. It changes nothing.
	Health(row Allocation) error
}

// ErrSettingLost marks a fault from Monitor.Health that Repairer.Repair can end.
var ErrSettingLost = errors.New("has lost a setting")

// ErrLargeFrames marks a fault from Monitor.Health with which smaller frames still pass.
var ErrLargeFrames = errors.New("drops large frames")

// Presence is the result of looking for a device's link in its running pod.
type Presence struct {
	Returned bool  // it had left the pod, and was moved in again
	Err      error // why it is missing
	// NoCarrier means that it is up but has no carrier. A link that the pod has set down is its own affair.
	NoCarrier bool
}

// Rereader is a Manager whose Setup and Free change devices faster than discovery publishes them.
type Rereader interface {
	// Reread returns a device's current snapshot, or dev if that cannot be read.
	Reread(dev Device) Device
}

// RDMAManager is a Manager whose links can have an RDMA device.
type RDMAManager interface {
	RDMA(dev Device, saved Saved) pci.RDMADevice
}

// RDMAOf returns a prepared device's RDMA device, or the zero value.
func RDMAOf(m Manager, dev Device, saved Saved) pci.RDMADevice {
	if r, ok := m.(RDMAManager); ok {
		return r.RDMA(dev, saved)
	}
	return pci.RDMADevice{}
}

// ErrFreed means that a pod has ended and its claims are being, or have been, unprepared.
var ErrFreed = errors.New("the pod's claimed devices are no longer available to it; if it should keep running, recreate it")

// Key identifies an allocation.
type Key struct {
	Pool    string // as configured, without the node prefix
	Name    string
	ShareID string // "" unless the device is shared
}

// Allocation records that a device is prepared for a claim. Rows are immutable.
type Allocation struct {
	DeviceName     string
	Manager        ManagerType
	PreparedDevice Device
	Pool           string
	PodUID         types.UID
	ClaimUID       types.UID
	Config         v2alpha1.DeviceConfig
	ShareID        string `json:",omitempty"`

	// The remaining fields are omitted from the table dump.
	Claim  types.NamespacedName `json:"-"`
	Driver string               `json:"-"` // DRA driver name at the time of Prepare
	Slice  string               `json:"-"` // the pool's name in the claim's allocation
	Saved  Saved                `json:"-"`
	// Addrs and Routes come from Config.IPAMNetwork.
	Addrs  []netip.Prefix       `json:"-"`
	Routes []kernel.StaticRoute `json:"-"`
	Probe  bool                 `json:"-"` // ask the segment whether another host has Addrs
	Picked ipam.Picks           `json:"-"` // those of Addrs that get the default check
	// Unrestored means that the claim has ended but the device could not be restored.
	Unrestored bool `json:"-"`
	// Offered means that a NAD's plugin may have got the device, and left its settings on it.
	Offered bool `json:"-"`
}

// Key is the row's primary key.
func (a Allocation) Key() Key { return Key{Pool: a.Pool, Name: a.DeviceName, ShareID: a.ShareID} }
