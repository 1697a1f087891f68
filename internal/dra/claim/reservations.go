// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"errors"
	"sync"

	resourceapi "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/device"
	"github.com/weftnet/weft/internal/dra/record"
	"github.com/weftnet/weft/internal/host/journal"
)

// reservations tracks devices that have no allocation row because they are being prepared or rolled
// back, and the reasons why a claim is not ready. Its lock is held only for table reads.
type reservations struct {
	mu       sync.Mutex
	byClaim  map[types.UID][]deviceUse // by claim
	notReady map[types.UID]error       // by claim: why it is not ready despite having rows
	unread   map[types.UID]unreadRecord
	name     podNameFunc
}

// podNameFunc returns a device's interface name in its pod, or "" if that is unknown.
type podNameFunc func(device.ManagerType, device.Device, v2alpha1.DeviceConfig, device.Saved) string

// unreadRecord is a record that cannot be opened yet. Its pod must not start without the devices it
// may list.
type unreadRecord struct {
	pod types.UID
	err error
}

func newReservations(name podNameFunc) *reservations {
	return &reservations{byClaim: map[types.UID][]deviceUse{}, notReady: map[types.UID]error{}, unread: map[types.UID]unreadRecord{}, name: name}
}

// plan validates a claim and reserves its devices atomically. It calls rows under the lock. Rows that were read
// earlier could lack a claim that has since exchanged its reservation for rows.
func (r *reservations) plan(claim *resourceapi.ResourceClaim, in planInput, rows func() []device.Allocation) (claimPlan, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pod, _ := consumer(claim) // plan reports it
	for _, row := range rows() {
		u := deviceUse{
			claim:    row.Claim,
			uid:      row.ClaimUID,
			pod:      row.PodUID,
			device:   row.DeviceName,
			share:    row.ShareID,
			explicit: row.Config.PodIfName != "",
			manager:  row.Manager,
			function: device.FunctionOf(row.PreparedDevice),
		}
		if row.PodUID == pod { // names can only collide within one pod
			u.ifName = r.name(row.Manager, row.PreparedDevice, row.Config, row.Saved)
		}
		in.uses = append(in.uses, u)
	}
	in.name = r.name
	for _, uses := range r.byClaim {
		in.uses = append(in.uses, uses...)
	}
	p, err := plan(claim, in)
	if err == nil && len(p.body.Devices) > 0 {
		r.byClaim[claim.UID] = p.uses
	}
	return p, err
}

func uses(body record.Claim) (all []deviceUse) {
	for _, d := range body.Devices {
		u := newDeviceUse(nameOf(body), types.UID(body.UID), podOf(body), d)
		u.ifName = d.Config.PodIfName
		u.explicit = d.Config.PodIfName != ""
		all = append(all, u)
	}
	return all
}

func nameOf(body record.Claim) types.NamespacedName {
	return types.NamespacedName{Namespace: body.Namespace, Name: body.Name}
}

func podOf(body record.Claim) types.UID {
	if len(body.PodUIDs) == 0 {
		return ""
	}
	return types.UID(body.PodUIDs[0])
}

// hold reserves the devices in an existing record.
func (r *reservations) hold(body record.Claim) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byClaim[types.UID(body.UID)] = uses(body)
}

// release drops a reservation once the claim has rows or holds no devices.
func (r *reservations) release(uid types.UID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byClaim, uid)
	delete(r.unread, uid)
}

// setUnread blocks the pod until release is called for the claim.
func (r *reservations) setUnread(uid, pod types.UID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unread[uid] = unreadRecord{pod: pod, err: err}
}

// unreadOf returns the errors of a pod's unreadable records.
func (r *reservations) unreadOf(pod types.UID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for _, unread := range r.unread {
		if unread.pod == pod {
			errs = append(errs, unread.err)
		}
	}
	return errors.Join(errs...)
}

// held maps every allocated or reserved device to its claim, except those of one claim.
func (r *reservations) held(except types.UID, rows []device.Allocation) map[deviceUse]journal.Key {
	all := map[deviceUse]journal.Key{}
	r.mu.Lock()
	defer r.mu.Unlock()
	for uid, uses := range r.byClaim {
		for _, u := range uses {
			if uid != except {
				all[deviceUse{device: u.device, share: u.share}] = journal.Key(uid)
			}
		}
	}
	for _, row := range rows {
		if row.ClaimUID != except {
			all[deviceUse{device: row.DeviceName, share: row.ShareID}] = journal.Key(row.ClaimUID)
		}
	}
	return all
}

// setNotReady stores why a claim is not ready. A nil error clears it.
func (r *reservations) setNotReady(uid types.UID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		delete(r.notReady, uid)
	} else {
		r.notReady[uid] = err
	}
}

func (r *reservations) notReadyError(uid types.UID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.notReady[uid]
}
