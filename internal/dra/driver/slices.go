// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	resourceapi "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"
	"k8s.io/dynamic-resource-allocation/resourceslice"

	"github.com/weftnet/weft/internal/wake"
)

// slicesOf lists a driver's ResourceSlices for this node.
func (d *Driver) slicesOf(ctx context.Context, driver string) (own []resourceapi.ResourceSlice, err error) {
	list, err := d.cfg.Client.ResourceV1().ResourceSlices().List(ctx, metav1.ListOptions{FieldSelector: fields.Set{
		resourceapi.ResourceSliceSelectorDriver: driver, resourceapi.ResourceSliceSelectorNodeName: d.cfg.Node,
	}.String()})
	if err != nil {
		return nil, err
	}
	for _, s := range list.Items {
		if s.Spec.Driver == driver && s.Spec.NodeName != nil && *s.Spec.NodeName == d.cfg.Node {
			own = append(own, s)
		}
	}
	return own, nil
}

// desiredSlices remembers the devices that one registration published. The kubeletplugin helper never
// reports success, so verifySlices compares these with the API server.
type desiredSlices struct {
	kubeletplugin.DRAPlugin

	changed wake.Signal // the devices or the registration changed
	failed  wake.Signal // the helper reported an error

	mu      sync.Mutex
	devices map[string]bool // "pool/device" to whether it is shared; nil before the first publication
	lastErr error
}

func newDesiredSlices(plugin kubeletplugin.DRAPlugin) *desiredSlices {
	return &desiredSlices{DRAPlugin: plugin, changed: wake.New(), failed: wake.New()}
}

// HandleError remembers the helper's last error and forwards it.
func (d *desiredSlices) HandleError(ctx context.Context, err error, msg string) {
	d.mu.Lock()
	d.lastErr = fmt.Errorf("%s: %w", msg, err)
	d.mu.Unlock()
	d.failed.Raise()
	d.DRAPlugin.HandleError(ctx, err, msg)
}

func (d *desiredSlices) set(resources resourceslice.DriverResources) {
	devices := map[string]bool{}
	for pool, p := range resources.Pools {
		for _, s := range p.Slices {
			for _, dev := range s.Devices {
				devices[pool+"/"+dev.Name] = dev.AllowMultipleAllocations != nil
			}
		}
	}
	d.mu.Lock()
	d.devices = devices
	d.mu.Unlock()
	d.changed.Raise()
}

// missing returns an error unless the slices contain exactly the desired devices.
func (d *desiredSlices) missing(has []resourceapi.ResourceSlice) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	left := maps.Clone(d.devices)
	more := 0
	unshared := map[string]bool{}
	for _, s := range has {
		for _, dev := range s.Spec.Devices {
			key := s.Spec.Pool.Name + "/" + dev.Name
			if shared, wanted := d.devices[key]; !wanted {
				more++
			} else if shared && dev.AllowMultipleAllocations == nil {
				unshared[s.Spec.Pool.Name] = true
			}
			delete(left, key)
		}
	}

	if len(left) == 0 && more == 0 && len(unshared) > 0 {
		return fmt.Errorf("each device of the shared pools %q serves only one claim, because the API server drops allowMultipleAllocations; "+
			"turn on the feature gate DRAConsumableCapacity, the default since Kubernetes 1.36, and restart weft-agent", slices.Sorted(maps.Keys(unshared)))
	}
	if d.devices == nil || (len(left) == 0 && more == 0) {
		d.lastErr = nil
		return nil
	}

	err := fmt.Errorf("the API server still lists %d removed devices of this node", more)
	if len(left) > 0 {
		err = fmt.Errorf("the API server is missing %d of %d devices, including %s", len(left), len(d.devices), slices.Min(slices.Collect(maps.Keys(left))))
	}
	return errors.Join(err, d.lastErr)
}

// Delay before the first check of a publication, and the longest delay between checks.
const (
	verifyDelay    = 5 * time.Second
	maxVerifyDelay = time.Minute
)

func slicesSubject(driver string) string { return "slices of " + driver }

// verifySlices checks the API server's slices after each publication and each helper error, such as a
// failure to recreate a deleted slice.
func (d *Driver) verifySlices(ctx context.Context, driver string, desired *desiredSlices) {
	defer d.Report(slicesSubject(driver), nil)
	var again <-chan time.Time
	backoff := wake.Backoff{Min: verifyDelay, Max: maxVerifyDelay}

	for {
		select {
		case <-desired.changed:
			again = time.After(verifyDelay)
			backoff.Last = 0
			continue
		case <-desired.failed:
			if again == nil { // repeated errors must not postpone a pending check
				again = time.After(verifyDelay)
				backoff.Last = 0
			}
			continue
		case <-again:
		case <-ctx.Done():
			return
		}
		again = nil

		if !d.isRegistered(driver) {
			continue // registration triggers another check
		}
		own, err := d.slicesOf(ctx, driver)
		if err == nil {
			if err = desired.missing(own); err == nil {
				d.Report(slicesSubject(driver), nil)
				continue
			}
			d.Report(slicesSubject(driver), err)
		}
		again = time.After(backoff.Next())
	}
}

func (d *Driver) isRegistered(driver string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.registrations[driver].Registered
}
