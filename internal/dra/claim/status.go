// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
)

// statusData is the data field of a status entry. The field names are the stored JSON keys.
type statusData struct {
	Manager    string
	Dev        json.RawMessage
	Config     json.RawMessage
	Saved      json.RawMessage   `json:",omitempty"` // lets the device be restored if the record is lost
	Addressing record.Addressing `json:",omitzero"`
	// LogicalPool is the configured pool. Cilium writes it when it names its slices' pool after the node.
	LogicalPool string `json:",omitempty"`
}

var errEmpty = errors.New("is missing or empty")

// The Ready condition of a status entry.
const (
	conditionReady  = "Ready"
	messageReady    = "Device is ready"
	reasonUnhealthy = "DeviceUnhealthy"
)

// maxData is the API server's size limit for the data field.
const maxData = 10 << 10

// entry builds the status entry of a prepared device.
func entry(driver string, d record.Device, prepared record.Prepared, generation int64) (resourceapi.AllocatedDeviceStatus, error) {
	config, err := json.Marshal(d.Config)
	if err != nil {
		return resourceapi.AllocatedDeviceStatus{}, fmt.Errorf("encode the configuration of device %s: %w", d.Name, err)
	}
	data, err := json.Marshal(statusData{Manager: d.Manager, Dev: prepared.Dev, Config: config, Saved: d.Saved, Addressing: d.Addressing})
	if err != nil {
		return resourceapi.AllocatedDeviceStatus{}, fmt.Errorf("encode device %s: %w", d.Name, err)
	}
	if len(data) > maxData {
		return resourceapi.AllocatedDeviceStatus{}, fmt.Errorf("device %s: status data is %d bytes, the limit is %d", d.Name, len(data), maxData)
	}
	e := resourceapi.AllocatedDeviceStatus{
		Driver: driver,
		Pool:   d.Slice,
		Device: d.Name,
		Conditions: []metav1.Condition{{
			Type:               conditionReady,
			Status:             metav1.ConditionTrue,
			Reason:             conditionReady,
			Message:            messageReady,
			ObservedGeneration: generation,
			LastTransitionTime: metav1.NewTime(time.Now()),
		}},
		Data: &runtime.RawExtension{Raw: data},
	}
	if d.ShareID != "" {
		e.ShareID = &d.ShareID
	}
	e.NetworkData = networkData(d.Config, prepared, d.Addressing.Addrs)
	return e, nil
}

// networkData returns nil for a VFIO device without a requested MAC.
func networkData(config v2alpha1.DeviceConfig, prepared record.Prepared, leased []netip.Prefix) *resourceapi.NetworkDeviceData {
	if prepared.IfName == "" && prepared.MAC == "" {
		return nil
	}
	data := &resourceapi.NetworkDeviceData{InterfaceName: prepared.IfName, HardwareAddress: prepared.MAC}
	link, _ := device.LinkConfig(config)
	for _, addr := range slices.Concat(link.Addrs, leased) {
		if len(data.IPs) < resourceapi.NetworkDeviceDataMaxIPs && !slices.Contains(data.IPs, addr.String()) { // or the API server rejects the status
			data.IPs = append(data.IPs, addr.String())
		}
	}
	return data
}

// merge adds or updates entries in a claim's status and reports whether it changed. Other entries keep
// their content and position.
func merge(claim *resourceapi.ResourceClaim, entries []resourceapi.AllocatedDeviceStatus) bool {
	changed := false
	for _, e := range entries {
		i := slices.IndexFunc(claim.Status.Devices, func(old resourceapi.AllocatedDeviceStatus) bool { return sameDevice(old, e) })
		switch {
		case i < 0:
			claim.Status.Devices = append(claim.Status.Devices, e)
			changed = true
		case !equal(claim.Status.Devices[i], e):
			claim.Status.Devices[i] = e
			changed = true
		}
	}
	return changed
}

func sameDevice(a, b resourceapi.AllocatedDeviceStatus) bool {
	return a.Driver == b.Driver && a.Pool == b.Pool && a.Device == b.Device && value(a.ShareID) == value(b.ShareID)
}

func value(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// equal compares entries, ignoring timestamps and the generation (a claim's spec is immutable).
func equal(a, b resourceapi.AllocatedDeviceStatus) bool {
	if len(a.Conditions) != len(b.Conditions) || !reflect.DeepEqual(a.NetworkData, b.NetworkData) {
		return false
	}
	for i := range a.Conditions {
		x, y := a.Conditions[i], b.Conditions[i]
		if x.Type != y.Type || x.Status != y.Status || x.Reason != y.Reason || x.Message != y.Message {
			return false
		}
	}
	return sameJSON(raw(a.Data), raw(b.Data))
}

func raw(data *runtime.RawExtension) []byte {
	if data == nil {
		return nil
	}
	return data.Raw
}

func sameJSON(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	var x, y any
	if err := json.Unmarshal(a, &x); err != nil {
		return false
	}
	if err := json.Unmarshal(b, &y); err != nil {
		return false
	}
	return reflect.DeepEqual(x, y)
}

// readEntry decodes a status entry written by Weft or Cilium. The manager name is case-insensitive and
// the config is optional.
func readEntry(e resourceapi.AllocatedDeviceStatus) (record.Device, error) {
	var stored statusData
	fail := func(field string, err error) (record.Device, error) {
		return record.Device{}, fmt.Errorf("status entry of device %s: %s: %w", e.Device, field, err)
	}
	data := raw(e.Data)
	if len(data) == 0 {
		return fail("data", errEmpty)
	}
	if err := json.Unmarshal(data, &stored); err != nil {
		return fail("data", err)
	}
	if stored.Manager == "" {
		return fail("data.Manager", errEmpty)
	}
	if len(stored.Dev) == 0 || string(stored.Dev) == "null" {
		return fail("data.Dev", errEmpty)
	}
	config, err := v2alpha1.ParseStored(stored.Config)
	if err != nil {
		return fail("data.Config", err)
	}
	return record.Device{
		Manager:    strings.ToLower(stored.Manager),
		Dev:        stored.Dev,
		Config:     config,
		Saved:      stored.Saved,
		Addressing: stored.Addressing,
		Pool:       stored.LogicalPool,
	}, nil
}
