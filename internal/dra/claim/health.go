// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/dynamic-resource-allocation/kubeletplugin"

	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/wake"
)

const (
	checkPause    = 2 * time.Second   // batches inventory changes
	checkInterval = 20 * time.Second  // for changes inside pods, which the inventory does not show
	healthTimeout = 3 * checkInterval // then the kubelet shows a device's health as unknown
	carrierGrace  = 30 * time.Second  // a NIC that was just set up has to negotiate its link
)

// health holds the result of the last check of the prepared devices.
type health struct {
	mu      sync.Mutex
	devices map[device.Key]deviceHealth // replaced, never modified
	next    chan struct{}               // closed by the next check
}

type deviceHealth struct {
	row   device.Allocation
	fault string // why it cannot carry traffic
	// partial is set if the fault affects only some traffic.
	partial bool
	// repaired is a fault that this check has ended.
	repaired string
	// noCarrier is when a check first saw the pod's link without carrier, and no other fault.
	noCarrier time.Time
	// nodes are the device nodes at the last check without a fault. renumbered is set if this check changed them.
	nodes      []string
	renumbered bool
}

func (h *health) load() (map[device.Key]deviceHealth, <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.devices, h.next
}

func (h *health) store(devices map[device.Key]deviceHealth) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.next)
	h.devices = devices
	h.next = make(chan struct{})
}

// fault returns why a claim's device could not carry traffic at the last check, or "".
func (h *health) fault(claim types.UID, key device.Key) string {
	if devices, _ := h.load(); devices[key].row.ClaimUID == claim {
		return devices[key].fault
	}
	return ""
}

// watchDevices checks the prepared devices after each inventory change, and periodically. Nothing else
// calls the agent when a device fails under a running pod.
func (c *Claims) watchDevices(ctx context.Context) {
	for {
		// The channel is taken before the rows are read, so that a change during the check causes another one.
		changed := c.cfg.Store.Changed()
		for _, row := range c.cfg.Store.Allocations() {
			if len(c.deviceNodes(row)) > 0 {
				c.local.add("refresh "+string(row.ClaimUID), 0, func(ctx context.Context) error { return c.refresh(ctx, row.ClaimUID) })
			}
		}
		err := c.checkDevices(ctx)
		if !wake.Pause(ctx, checkPause) {
			return
		}
		if err != nil {
			c.cfg.Log.DebugContext(ctx, "cannot check the prepared devices; retrying", "error", err)
			continue
		}
		wake.AwaitClosed(ctx, changed, checkInterval-checkPause)
	}
}

// checkDevices gives running pods their recreated links, and reports each change of a device's health.
func (c *Claims) checkDevices(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	links, err := c.cfg.Handover.Verify(ctx)
	if links == nil {
		return err
	}

	now := map[device.Key]deviceHealth{}
	before, _ := c.health.load()
	var changes []deviceHealth
	for _, row := range c.cfg.Store.Allocations() {
		if c.reservations.notReadyError(row.ClaimUID) != nil {
			continue
		}
		last := before[row.Key()]
		if last.row.ClaimUID != row.ClaimUID {
			last = deviceHealth{}
		}
		link, inPod := links[row.Key()]
		state := c.checkDevice(ctx, row, link, last)
		if inPod || row.Manager == device.RDMA { // a hand-over renumbers nodes too, but no container runs then
			state.followNodes(last.nodes, c.nodePaths(row))
		}
		now[row.Key()] = state
		if state.fault != last.fault || state.repaired != "" || state.renumbered || link.Returned {
			changes = append(changes, state)
		}
	}

	// The results are stored first, because the status write that reportHealth starts reads the fault from them.
	c.health.store(now)
	for _, state := range changes {
		c.reportHealth(ctx, state)
	}
	if err != nil {
		c.cfg.Log.WarnContext(ctx, "cannot check the links of some pods", "error", err)
	}
	return nil
}

// checkDevice finds a device's fault, and reapplies a lost setting. last is the result of the previous check.
func (c *Claims) checkDevice(ctx context.Context, row device.Allocation, link device.Presence, last deviceHealth) deviceHealth {
	state := deviceHealth{row: row}
	err := c.managerFault(row)
	if errors.Is(err, device.ErrSettingLost) {
		lost := err
		if failed := c.refresh(ctx, row.ClaimUID); failed == nil {
			err = c.managerFault(row)
		}
		if err == nil {
			state.repaired = lost.Error()
		}
	}
	switch {
	case err != nil && !errors.Is(err, device.ErrLargeFrames):
		state.fault = err.Error()
	case link.Err != nil:
		state.fault = "its interface is missing from the pod: " + truncate(link.Err).Error()
	case link.NoCarrier && row.Config.LinkState != "disable":
		state.noCarrier = cmp.Or(last.noCarrier, time.Now())
		if time.Since(state.noCarrier) >= carrierGrace {
			state.fault = "its interface has no carrier; check its cable and switch port"
		}
	case err != nil:
		state.fault = err.Error()
		state.partial = true
	}
	return state
}

// followNodes notes whether a working device has other nodes than before, as after a driver reload.
func (d *deviceHealth) followNodes(before, now []string) {
	if d.fault != "" && !d.partial {
		d.nodes = before
		return
	}
	d.nodes = now
	d.renumbered = len(before) > 0 && !slices.Equal(before, now)
}

func (c *Claims) managerFault(row device.Allocation) error {
	_, unread := row.PreparedDevice.(unknownDevice)
	if m, ok := c.cfg.Managers[row.Manager].(device.Monitor); ok && !unread {
		return m.Health(row)
	}
	return nil
}

// event describes a change of health. text continues a sentence about the device.
func (d *deviceHealth) event() (typ, reason, text string) {
	switch {
	case d.fault != "" && !d.partial:
		return corev1.EventTypeWarning, "DeviceUnhealthy", "cannot carry traffic: " + d.fault
	case d.renumbered:
		return corev1.EventTypeWarning, "DeviceRecovered", "now has the device nodes " + strings.Join(d.nodes, ", ") +
			", but a running container keeps the old ones; restart the containers that list the claim"
	case d.partial:
		return corev1.EventTypeWarning, "DeviceUnhealthy", "cannot carry all traffic: " + d.fault
	case d.repaired != "":
		return corev1.EventTypeNormal, "DeviceRecovered", "works again after a repair: " + d.repaired
	}
	return corev1.EventTypeNormal, "DeviceRecovered", "works again"
}

// reportHealth updates a claim's status, and emits an event on the claim and its pods.
func (c *Claims) reportHealth(ctx context.Context, state deviceHealth) {
	row := state.row
	typ, reason, text := state.event()
	message := fmt.Sprintf("Device %s of claim %s %s", row.DeviceName, row.Claim, text)
	c.cfg.Log.InfoContext(ctx, "the health of a prepared device changed",
		"claim", row.Claim.String(), "device", row.DeviceName, "reason", reason, "error", state.fault)
	c.writeLater(row.Claim, row.ClaimUID, 0)
	c.remote.add("health "+row.DeviceName+row.ShareID, 0, func(ctx context.Context) error {
		claim, err := c.findClaim(ctx, row.Claim, row.ClaimUID) // for the names of its pods
		if err != nil || claim == nil {
			return err
		}
		c.eventWithPods(claim, typ, reason, message)
		return nil
	})
}

// WatchHealthStatus sends the health of the driver's prepared devices after each check. The kubelet
// copies it to the status of the containers that list their claims.
func (p *Plugin) WatchHealthStatus(ctx context.Context, reports chan<- kubeletplugin.DeviceHealthReport) error {
	for {
		devices, next := p.claims.health.load()
		var report kubeletplugin.DeviceHealthReport
		for _, d := range devices {
			status := kubeletplugin.HealthStatusHealthy
			if d.fault != "" {
				status = kubeletplugin.HealthStatusUnhealthy
			}
			if d.row.Driver == p.driver {
				report.Devices = append(report.Devices, kubeletplugin.DeviceHealth{
					PoolName:           d.row.Slice,
					DeviceName:         d.row.DeviceName,
					Health:             status,
					Message:            d.fault,
					HealthCheckTimeout: healthTimeout,
				})
			}
		}
		select {
		case reports <- report:
		case <-ctx.Done():
			return nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return nil
		}
	}
}
