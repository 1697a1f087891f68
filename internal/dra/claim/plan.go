// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/pci"
)

// claimPlan is the result of validating a claim without touching its devices.
type claimPlan struct {
	body    record.Claim
	devices []device.Device // parallel to body.Devices
	uses    []deviceUse     // parallel to body.Devices
	touched map[int]bool    // devices that an earlier setup in this boot may have changed
}

// deviceUse is a device that is allocated to or reserved for a claim.
type deviceUse struct {
	claim    types.NamespacedName
	uid      types.UID
	pod      types.UID
	device   string
	share    string
	manager  device.ManagerType
	function pci.Addr
	ifName   string // name in the pod; empty if unknown
	explicit bool   // ifName is from podIfName, not the host name
	vfio     bool   // the claim binds the device to vfio-pci
}

func newDeviceUse(claim types.NamespacedName, uid, pod types.UID, d record.Device) deviceUse {
	var dev struct{ Addr pci.Addr } // see device.OnFunction
	_ = json.Unmarshal(d.Dev, &dev) // Dev is empty after a failed validation
	return deviceUse{claim: claim, uid: uid, pod: pod, device: d.Name, share: d.ShareID, manager: device.ManagerType(d.Manager), function: dev.Addr}
}

// excludes reports whether the two uses cannot exist at once.
func (u deviceUse) excludes(other deviceUse) bool {
	if u.device == other.device {
		return u.share == "" || other.share == "" || u.share == other.share
	}
	return u.function != "" && u.function == other.function && u.manager != other.manager
}

// planInput is the node state that a claim is validated against.
type planInput struct {
	node, driver string
	device       func(name string) (device.Device, bool)
	managed      func(device.ManagerType) bool
	name         podNameFunc
	entries      []configEntry // of the claim
	uses         []deviceUse   // of all claims
}

// configEntry is one parsed opaque configuration. Entries are parsed once, before planning takes the
// lock that runtime hooks also need.
type configEntry struct {
	requests []string
	params   v2alpha1.Parameters
	field    string // location in the claim, for errors
	raw      []byte
	err      error
}

// entriesOf parses the driver's entries, class entries first, whatever their order in the allocation.
func entriesOf(claim *resourceapi.ResourceClaim, driver string) (all []configEntry) {
	if claim.Status.Allocation == nil {
		return nil
	}
	for _, source := range []resourceapi.AllocationConfigSource{resourceapi.AllocationConfigSourceClass, resourceapi.AllocationConfigSourceClaim} {
		for i, config := range claim.Status.Allocation.Devices.Config {
			if config.Source != source || config.Opaque == nil || config.Opaque.Driver != driver {
				continue
			}
			e := configEntry{requests: config.Requests, field: fmt.Sprintf("config[%d] (%s)", i, source), raw: config.Opaque.Parameters.Raw}
			e.params, e.err = v2alpha1.ReadParameters(e.raw)
			all = append(all, e)
		}
	}
	return all
}

// entryErrors returns one error for each invalid entry that applies to a result.
func entryErrors(entries []configEntry, claim types.NamespacedName, results []resourceapi.DeviceRequestAllocationResult) (errs []error) {
	for _, e := range entries {
		of := func(r resourceapi.DeviceRequestAllocationResult) bool { return applies(e.requests, r.Request) }
		if i := slices.IndexFunc(results, of); e.err != nil && i >= 0 {
			const limit = 200
			problem := &Error{Claim: claim, Field: e.field, Value: string(e.raw[:min(len(e.raw), limit)]), Reason: "invalid parameters", Err: e.err}
			if len(e.requests) > 0 {
				problem.Request = results[i].Request
				problem.Device = results[i].Device
			}
			errs = append(errs, problem)
		}
	}
	return errs
}

// plan validates a claim and returns what to prepare. The error joins every *Error and *BusyError.
func plan(claim *resourceapi.ResourceClaim, in planInput) (claimPlan, error) {
	name := types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name}
	p := claimPlan{body: record.Claim{Namespace: claim.Namespace, Name: claim.Name, UID: string(claim.UID), Driver: in.driver}}
	results := driverResults(claim, in.driver)
	if len(results) == 0 {
		return p, nil
	}

	pod, err := consumer(claim)
	if err != nil {
		return p, err
	}
	p.body.PodUIDs = []string{string(pod)}

	errs := entryErrors(in.entries, name, results)
	for _, result := range results {
		d, dev, err := planDevice(claim, result, in)
		mine := newDeviceUse(name, claim.UID, pod, d)
		if err != nil || dev == nil {
			// Another claim's driver or pod can make the device look unusable until it is released.
			errs = append(errs, err, checkConflict(mine, d.Request, in.uses))
			continue
		}
		mine.ifName = in.name(dev.Manager(), dev, d.Config, nil)
		mine.explicit = d.Config.PodIfName != ""
		mine.vfio = d.Config.Driver != ""
		errs = append(errs, checkConflict(mine, d.Request, in.uses), checkGroup(mine, d.Request, dev, in), checkDuplicate(p.body.Devices, d, name))
		p.body.Devices = append(p.body.Devices, d)
		p.devices = append(p.devices, dev)
		p.uses = append(p.uses, mine)
	}
	return p, errors.Join(errs...)
}

// driverResults returns the driver's allocation results, except adminAccess ones, whose device may
// belong to another claim.
func driverResults(claim *resourceapi.ResourceClaim, driver string) (results []resourceapi.DeviceRequestAllocationResult) {
	if claim.Status.Allocation == nil {
		return nil
	}
	for _, r := range claim.Status.Allocation.Devices.Results {
		adminAccess := r.AdminAccess != nil && *r.AdminAccess
		if r.Driver == driver && !adminAccess {
			results = append(results, r)
		}
	}
	return results
}

// shareOf returns a result's share ID, or "" if it has the whole device.
func shareOf(r resourceapi.DeviceRequestAllocationResult) string {
	if r.ShareID == nil {
		return ""
	}
	return string(*r.ShareID)
}

// consumer returns the pod that gets a claim's devices. A link can be in only one pod, so
// this is the first pod that the claim is reserved for; PassOn serves the others later.
func consumer(claim *resourceapi.ResourceClaim) (types.UID, error) {
	for _, ref := range claim.Status.ReservedFor {
		if ref.APIGroup == "" && ref.Resource == "pods" {
			return ref.UID, nil
		}
	}
	return "", &Error{
		Claim:  types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name},
		Field:  "status.reservedFor",
		Reason: "the claim is not reserved for any pod",
	}
}

func isReservedFor(claim *resourceapi.ResourceClaim, pod types.UID) bool {
	return slices.ContainsFunc(claim.Status.ReservedFor, func(ref resourceapi.ResourceClaimConsumerReference) bool { return ref.UID == pod })
}

// planDevice validates one result. It returns neither device nor error if the parameters are invalid,
// which entryErrors reports.
func planDevice(claim *resourceapi.ResourceClaim, r resourceapi.DeviceRequestAllocationResult, in planInput) (record.Device, device.Device, error) {
	problem := func(field, value, reason string, err error) error {
		return &Error{
			Claim:   types.NamespacedName{Namespace: claim.Namespace, Name: claim.Name},
			Request: r.Request,
			Device:  r.Device,
			Field:   field,
			Value:   value,
			Reason:  reason,
			Err:     err,
		}
	}

	d := record.Device{Request: r.Request, Slice: r.Pool, Name: r.Device, ShareID: shareOf(r)}
	var ok bool
	if d.Pool, ok = userPool(in.node, r.Pool); !ok {
		return d, nil, problem("pool", r.Pool, "does not belong to node "+in.node, nil)
	}

	dev, ok := in.device(r.Device)
	if !ok {
		return d, nil, problem("", "", "node "+in.node+" no longer has this device", nil)
	}
	d.Manager = string(dev.Manager())
	if !in.managed(dev.Manager()) {
		return d, nil, problem("manager", d.Manager, "unsupported device manager", nil)
	}

	if d.Config, ok = parameters(in.entries, r.Request); !ok {
		return d, nil, nil
	}
	if err := checkConfig(dev, d.Config); err != nil {
		config, _ := json.Marshal(d.Config) // the value was decoded from JSON
		return d, nil, problem("config", string(config), "the device cannot be prepared with these parameters", err)
	}

	var err error
	if d.Dev, err = json.Marshal(dev); err != nil {
		return d, nil, problem("", "", "cannot encode the device", err)
	}
	return d, dev, nil
}

// checkConfig returns an error if the parameters are invalid, or do not suit the device.
func checkConfig(dev device.Device, config v2alpha1.DeviceConfig) error {
	if err := config.Validate(); err != nil {
		return err
	}
	return dev.Check(config)
}

// userPool returns the configured name of a result's pool. A name without a slash was allocated by the
// previous driver, and the allocation's node selector already ties it to this node.
func userPool(node, slicePool string) (string, bool) {
	if pool, ok := device.UserPool(node, slicePool); ok {
		return pool, true
	}
	return slicePool, slicePool != "" && !strings.Contains(slicePool, "/")
}

// parameters merges the entries for a request. It returns false if one is invalid.
func parameters(entries []configEntry, request string) (config v2alpha1.DeviceConfig, ok bool) {
	for _, e := range entries {
		if !applies(e.requests, request) {
			continue
		}
		if e.err != nil {
			return v2alpha1.DeviceConfig{}, false
		}
		e.params.Over(&config)
	}
	return config, true
}

// applies reports whether an entry covers a request, which may be a subrequest ("main/sub").
func applies(requests []string, request string) bool {
	main, _, _ := strings.Cut(request, "/")
	return len(requests) == 0 || slices.Contains(requests, request) || slices.Contains(requests, main)
}

// checkDuplicate rejects a device or podIfName that occurs twice in one claim. Only different requests may
// each have a share of one device, because they can be for different containers.
func checkDuplicate(devices []record.Device, d record.Device, claim types.NamespacedName) error {
	for _, other := range devices {
		problem := &Error{Claim: claim, Request: d.Request, Device: d.Name}
		switch {
		case other.Name == d.Name && other.Request == d.Request:
			problem.Reason = "allocated to this request more than once, because pool " + d.Pool + " is shared; " +
				"replace count with allocationMode: All and a class that selects one pool, or with one request per device that selects it, and recreate the claim"
		case other.Name == d.Name && other.ShareID == d.ShareID:
			problem.Reason = "also allocated to request " + other.Request + " of the same claim"
		case d.Config.PodIfName != "" && other.Config.PodIfName == d.Config.PodIfName:
			problem.Field = "podIfName"
			problem.Value = d.Config.PodIfName
			problem.Reason = "also used by request " + other.Request + " (device " + other.Name + ") of the same claim"
		default:
			continue
		}
		return problem
	}
	return nil
}

// checkConflict rejects a device or interface name that another claim uses.
func checkConflict(mine deviceUse, request string, uses []deviceUse) error {
	for _, u := range uses {
		if u.uid == mine.uid {
			continue
		}
		if u.excludes(mine) {
			return &BusyError{Claim: mine.claim, Request: request, Device: mine.device, Owner: u.claim, OwnerUID: u.uid}
		}
		if u.pod == mine.pod && mine.ifName != "" && u.ifName == mine.ifName {
			return nameConflict(mine, request, u)
		}
	}
	return nil
}

// checkGroup rejects a device that needs its whole IOMMU group while another pod uses a member. Groups
// come from the current inventory.
func checkGroup(mine deviceUse, request string, dev device.Device, in planInput) error {
	group, whole := groupOf(dev)
	needsWholeGroup := whole || mine.vfio
	if group == "" || !needsWholeGroup {
		return nil
	}
	for _, u := range in.uses {
		if u.uid == mine.uid || u.pod == mine.pod || u.device == mine.device {
			continue
		}
		if other, ok := in.device(u.device); ok {
			if its, _ := groupOf(other); its == group {
				return &Error{
					Claim:   mine.claim,
					Request: request,
					Device:  mine.device,
					Field:   group,
					Reason: "device " + u.device + " of the same IOMMU group is prepared for claim " + u.claim.String() +
						"; VFIO gives a whole group to one pod, so that claim must be unprepared first",
				}
			}
		}
	}
	return nil
}

func groupOf(dev device.Device) (name string, whole bool) {
	if g, ok := dev.(device.Grouped); ok {
		return g.Group()
	}
	return "", false
}

// nameConflict describes two devices that would get the same name in a pod.
func nameConflict(mine deviceUse, request string, other deviceUse) *Error {
	problem := &Error{Claim: mine.claim, Request: request, Device: mine.device, Field: "podIfName", Value: mine.ifName}
	if !mine.explicit {
		problem.Field = "name in the pod"
	}
	has := "requests the same name"
	if !other.explicit {
		has = "keeps the same name from the host"
	}
	problem.Reason = fmt.Sprintf("claim %s (device %s) of the same pod %s; set a different podIfName on one of them", other.claim, other.device, has)
	return problem
}
