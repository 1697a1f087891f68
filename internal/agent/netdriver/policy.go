// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netdriver

import (
	"context"
	"net/netip"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/cni/devices"
	"github.com/weftnet/weft/internal/dra/handover"
	"github.com/weftnet/weft/internal/dra/ipamnet"
)

// Link is a claimed link that has an ipamNetwork.
type Link struct {
	Name     string // in the pod
	Network  string // the NAD's namespace/name
	DeviceID string // as a NAD's attachment names the device, or ""
	Addrs    []netip.Prefix
}

// NetworkLinks returns a pod's claimed links that have an ipamNetwork. It fails while they are unknown.
func (d *Driver) NetworkLinks(podUID string) (all []Link, _ error) {
	if d.recoveryPending() {
		if pod, known := d.cluster.PodByUID(podUID); known && pod.Claims != nil {
			return nil, errNotRecovered
		}
	}
	for _, row := range d.store.OfPod(types.UID(podUID)) {
		if row.Config.IPAMNetwork == "" {
			continue
		}
		namespace, name, _ := ipamnet.Isolation{}.Resolve(row.Claim.Namespace, row.Config.IPAMNetwork) // Prepare has admitted it
		l := Link{Name: d.running().handover.PodName(row), Network: namespace + "/" + name, Addrs: row.Addrs}
		if id := row.PreparedDevice.Attributes()[devices.DeviceIDAttribute].StringValue; id != nil {
			l.DeviceID = *id
		}
		all = append(all, l)
	}
	return all, nil
}

// Admit returns an error if a sandbox must not get links on the networks.
type Admit func(ctx context.Context, podUID, sandboxID string, networks []string) error

// UsePolicy lets admit refuse each hand-over. Call it before Run.
func (d *Driver) UsePolicy(admit Admit) { d.admit = admit }

func (d *Driver) checkPolicy(ctx context.Context, s handover.Sandbox) error {
	if d.admit == nil {
		return nil
	}
	links, err := d.NetworkLinks(s.PodUID)
	if len(links) == 0 {
		return err
	}
	var networks []string
	for _, l := range links {
		networks = append(networks, l.Network)
	}
	return d.admit(ctx, s.PodUID, s.ID, networks)
}
