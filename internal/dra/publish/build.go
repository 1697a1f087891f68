// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package publish

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/pool"
)

// Attributes added to every device.
const (
	AttributePool         resourceapi.QualifiedName = "pool" // the configured pool name
	AttributeManager      resourceapi.QualifiedName = "deviceManager"
	AttributeResourceName resourceapi.QualifiedName = "k8s.cni.cncf.io/resourceName"
)

// Config is the publisher's configuration. Do not modify it after passing it in.
type Config struct {
	Driver string
	Node   string
	Pools  []v2alpha1.DevicePool
	// ForeignAllocations maps devices that a previous driver allocated to that driver's pool name. They are
	// withheld because the scheduler would consider them free.
	ForeignAllocations map[string]string
}

// Kind classifies a Problem.
type Kind string

// Kinds of problems.
const (
	DriverInvalid      Kind = "driver_invalid"     // invalid driver or node name
	PoolInvalid        Kind = "pool_invalid"       // invalid pool name
	DeviceInvalid      Kind = "device_invalid"     // the API server would reject the device
	AttributeLeftOut   Kind = "attribute_left_out" // a pool attribute is too long
	Conflict           Kind = "conflict"           // a device matches several pools
	Ambiguous          Kind = "ambiguous"          // a device's allocations contradict each other
	PoolGone           Kind = "pool_gone"          // a prepared device's pool was removed
	ForeignAllocations Kind = "elsewhere"          // a device is allocated under another driver or pool name
	Unavailable        Kind = "unavailable"        // Prepare would reject the device
	Overlap            Kind = "overlap"            // another manager offers the device's PCI function
)

// NeedsAction reports whether an administrator must act. Other problems are harmless or resolve themselves.
func (k Kind) NeedsAction() bool { return k != PoolGone && k != ForeignAllocations && k != Overlap }

// Problem describes a device or pool that is not published as configured.
type Problem struct {
	Kind   Kind
	Pool   string // empty if no single pool is affected
	Device string // empty if the whole pool is affected
	Reason string
}

func (p Problem) String() string {
	var subject []string
	if p.Pool != "" {
		subject = append(subject, "pool "+p.Pool)
	}
	if p.Device != "" {
		subject = append(subject, "device "+p.Device)
	}
	if len(subject) == 0 {
		return p.Reason
	}
	return strings.Join(subject, ", ") + ": " + p.Reason
}

// Build returns the slices of all pools and the problems it found. It reuses unchanged attributes from before, an
// earlier result for the same driver, which may be empty.
func Build(
	c Config, devices []device.Device, allocations []device.Allocation, before resourceslice.DriverResources,
) (resourceslice.DriverResources, []Problem) {
	out := resourceslice.DriverResources{Pools: make(map[string]resourceslice.Pool, len(c.Pools))}
	if reason := checkDriver(c.Driver, c.Node); reason != "" {
		return out, []Problem{{Kind: DriverInvalid, Reason: reason}}
	}

	assigned := pool.Assign(devices, allocations, c.Pools)
	problems := assignmentProblems(assigned)

	limits := newLimits(c.Driver)
	held := heldElsewhere(c, allocations)
	unusable := unavailable(devices, allocations)
	overlapping := overlaps(assigned.Pools, allocations)

	for _, name := range slices.Sorted(maps.Keys(assigned.Pools)) {
		slicePool := device.SlicePool(c.Node, name)
		if reason := checkPool(name, slicePool); reason != "" {
			problems = append(problems, Problem{Kind: PoolInvalid, Pool: name, Reason: reason})
			continue
		}
		p := poolBuilder{
			config:   c,
			name:     name,
			limits:   limits,
			held:     held,
			unusable: unusable,
			overlaps: overlapping,
			before:   attributesOf(before.Pools[slicePool]),
		}
		out.Pools[slicePool] = resourceslice.Pool{Slices: split(p.devices(assigned.Pools[name]))}
		problems = append(problems, p.problems...)
	}
	slices.SortFunc(problems, func(a, b Problem) int {
		return cmp.Or(strings.Compare(a.Pool, b.Pool), strings.Compare(a.Device, b.Device), cmp.Compare(a.Kind, b.Kind))
	})
	return out, problems
}

// poolBuilder builds the device list of one pool.
type poolBuilder struct {
	config   Config
	name     string
	limits   limits
	held     map[string]string            // see heldElsewhere
	unusable map[string]string            // see unavailable
	overlaps map[string]string            // see overlaps
	before   map[string]device.Attributes // already validated attributes, by device
	problems []Problem
}

func (p *poolBuilder) devices(assigned []device.Device) []resourceapi.Device {
	own, reason := poolAttributes(p.config.Driver, p.name)
	if reason != "" {
		p.problem(AttributeLeftOut, "", reason)
	}
	var multiple *bool
	if isShared(p.config.Pools, p.name) {
		multiple = new(true)
	}

	offered := make([]resourceapi.Device, 0, len(assigned))
	for _, d := range assigned {
		name := d.Name()
		if how, held := p.held[name]; held {
			p.problem(ForeignAllocations, name, "already allocated "+how)
			continue
		}
		if why := p.overlaps[name]; why != "" {
			p.problem(Overlap, name, why)
			continue
		}
		if why := p.unusable[name]; why != "" {
			p.problem(Unavailable, name, "not advertised: "+why)
			continue
		}

		of := d.Attributes()
		manager := string(d.Manager())
		own[AttributeManager] = resourceapi.DeviceAttribute{StringValue: &manager}
		own[device.AttributeRDMA] = resourceapi.DeviceAttribute{BoolValue: cmp.Or(of[device.AttributeRDMA].BoolValue, new(false))}
		if before, ok := p.before[name]; ok && isMerged(before, of, own) {
			offered = append(offered, resourceapi.Device{Name: name, Attributes: before, AllowMultipleAllocations: multiple})
			continue
		}

		entry := resourceapi.Device{Name: name, Attributes: merged(of, own), AllowMultipleAllocations: multiple}
		if reason := p.limits.checkDevice(entry); reason != "" {
			p.problem(DeviceInvalid, name, reason)
			continue
		}
		offered = append(offered, entry)
	}
	return offered
}

// unavailable returns why Prepare would reject each device. The scheduler never learns of a
// failed Prepare, so a pod that was allocated one would wait forever.
func unavailable(devices []device.Device, allocations []device.Allocation) map[string]string {
	why := map[string]string{}
	for _, d := range devices {
		if c, ok := d.(device.Conditional); ok && c.Unavailable() != "" {
			why[d.Name()] = c.Unavailable()
		}
	}
	for _, a := range allocations {
		delete(why, a.DeviceName) // its link is expected to be in a pod
		if a.Unrestored {
			why[a.DeviceName] = "it could not be restored after claim " + a.Claim.String() + "; see the agent's log"
		}
	}
	return why
}

// heldElsewhere returns devices allocated under another pool or driver name, or as shares in a pool that
// is no longer shared. The scheduler would consider them free.
func heldElsewhere(c Config, allocations []device.Allocation) map[string]string {
	held := make(map[string]string, len(c.ForeignAllocations))
	for name, pool := range c.ForeignAllocations {
		held[name] = fmt.Sprintf("under pool %q", pool)
	}
	for _, a := range allocations {
		if driver := cmp.Or(a.Driver, v2alpha1.DefaultDriverName); driver != c.Driver {
			held[a.DeviceName] = fmt.Sprintf("by driver %q", driver)
		} else if a.ShareID != "" && !isShared(c.Pools, a.Pool) {
			held[a.DeviceName] = "while its pool was shared"
		}
	}
	return held
}

func isShared(pools []v2alpha1.DevicePool, name string) bool {
	return slices.ContainsFunc(pools, func(p v2alpha1.DevicePool) bool { return p.Name == name && p.Shared })
}

func (p *poolBuilder) problem(kind Kind, device, reason string) {
	p.problems = append(p.problems, Problem{Kind: kind, Pool: p.name, Device: device, Reason: reason})
}

func attributesOf(p resourceslice.Pool) map[string]device.Attributes {
	all := map[string]device.Attributes{}
	for _, s := range p.Slices {
		for _, d := range s.Devices {
			all[d.Name] = d.Attributes
		}
	}
	return all
}

func assignmentProblems(a pool.Assignment) []Problem {
	var problems []Problem
	for _, w := range a.Withheld {
		p := Problem{Kind: Ambiguous, Device: w.Device, Reason: fmt.Sprintf("%s: %q", w.Reason, w.Pools)}
		if w.Reason == pool.Gone {
			p.Kind = PoolGone
			p.Pool = w.Pools[0]
			p.Reason = string(w.Reason)
		}
		problems = append(problems, p)
	}
	for _, c := range a.Conflicts {
		problems = append(problems, Problem{
			Kind:   Conflict,
			Pool:   c.Pool,
			Device: c.Device,
			Reason: fmt.Sprintf("it matches the filters of several pools: %q; make the filters disjoint", c.Pools),
		})
	}
	return problems
}

// poolAttributes returns the attributes common to a pool's devices, and the reason if one is omitted.
func poolAttributes(driver, name string) (own device.Attributes, reason string) {
	own = device.Attributes{AttributePool: {StringValue: &name}}
	resource := driver + "/" + name
	if len(resource) > resourceapi.DeviceAttributeMaxValueLength {
		return own, fmt.Sprintf("omitting attribute %s: %q is %d bytes, the limit is %d; "+
			"shorten the pool name to use its devices from a NetworkAttachmentDefinition",
			AttributeResourceName, resource, len(resource), resourceapi.DeviceAttributeMaxValueLength)
	}
	own[AttributeResourceName] = resourceapi.DeviceAttribute{StringValue: &resource}
	return own, ""
}

// merged combines device and pool attributes. The reserved names come from own.
func merged(of, own device.Attributes) device.Attributes {
	all := make(device.Attributes, len(of)+len(own))
	for name, a := range of {
		if !reserved(name) {
			all[name] = a
		}
	}
	maps.Copy(all, own)
	return all
}

// isMerged reports whether all equals merged(of, own), without building the map.
func isMerged(all, of, own device.Attributes) bool {
	n := len(own)
	for name, a := range of {
		if reserved(name) {
			continue
		}
		n++
		if was, ok := all[name]; !ok || !equalAttribute(was, a) {
			return false
		}
	}
	for name, a := range own {
		if was, ok := all[name]; !ok || !equalAttribute(was, a) {
			return false
		}
	}
	return n == len(all)
}

func reserved(name resourceapi.QualifiedName) bool {
	return name == AttributePool || name == AttributeManager || name == AttributeResourceName || name == device.AttributeRDMA
}

// split divides devices into slices within the API limit. It returns at least one slice.
func split(devices []resourceapi.Device) []resourceslice.Slice {
	limit := resourceapi.ResourceSliceMaxDevices
	if slices.ContainsFunc(devices, hasList) {
		limit = resourceapi.ResourceSliceMaxDevicesWithAdvancedFeatures
	}
	all := make([]resourceslice.Slice, 0, len(devices)/limit+1)
	for part := range slices.Chunk(devices, limit) {
		all = append(all, resourceslice.Slice{Devices: part})
	}
	if len(all) == 0 {
		all = append(all, resourceslice.Slice{})
	}
	return all
}

func hasList(d resourceapi.Device) bool {
	for _, a := range d.Attributes {
		if a.IntValues != nil || a.BoolValues != nil || a.StringValues != nil || a.VersionValues != nil {
			return true
		}
	}
	return false
}
