// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
)

// DriverView provides the network driver's state. It must be safe for concurrent use.
type DriverView interface {
	// Devices returns the node's devices sorted by name, including prepared ones that have
	// disappeared.
	Devices() []Device
	// Claims returns the prepared claims, sorted by namespace and name.
	Claims() []Claim
}

// DevicesAnswer is the response of /v1/devices.
type DevicesAnswer struct {
	Head
	Devices []Device `json:"devices"`
	LeftOut int      `json:"leftOut"`
}

// ClaimsAnswer is the response of /v1/claims.
type ClaimsAnswer struct {
	Head
	Claims  []Claim `json:"claims"`
	LeftOut int     `json:"leftOut"`
}

// Device is a network device of the node.
type Device struct {
	Name    string `json:"name"`
	Manager string `json:"manager"`
	// Present is true if the device manager currently sees the device.
	Present bool `json:"present"`
	// Dev is the device's current state, or its state when prepared if it is not present.
	Dev json.RawMessage `json:"dev"`
	// Uses lists the claims that the device is prepared for.
	Uses []Use `json:"uses"`
}

// Use is a claim that a device is prepared for.
type Use struct {
	Pool      string `json:"pool"`
	Namespace string `json:"namespace"`
	Claim     string `json:"claim"`
	ClaimUID  string `json:"claimUID"`
	// Pod is empty if the agent knows no pod with PodUID.
	Pod    string `json:"pod,omitempty"`
	PodUID string `json:"podUID,omitempty"`
}

// Claim is a prepared ResourceClaim.
type Claim struct {
	Namespace string        `json:"namespace"`
	Name      string        `json:"name"`
	UID       string        `json:"uid"`
	Pod       string        `json:"pod,omitempty"`
	PodUID    string        `json:"podUID,omitempty"`
	Devices   []ClaimDevice `json:"devices"`
	// Fault is the reason why the devices cannot be handed to the pod, if any.
	Fault string `json:"fault,omitempty"`
}

// ClaimDevice is one device of a claim.
type ClaimDevice struct {
	Pool    string `json:"pool"`
	Device  string `json:"device"`
	Manager string `json:"manager"`
	// Interface is the requested name in the pod. If empty, the host's name is kept.
	Interface string `json:"interface,omitempty"`
	VLAN      int32  `json:"vlan,omitempty"`
}

const driverOff = "the network driver is off on this agent; set networkDriver.enabled"

func (s *Server) devices(_ *http.Request, head Head) any {
	if s.Driver == nil {
		return refusal(http.StatusNotFound, driverOff)
	}
	a := DevicesAnswer{Head: head, Devices: []Device{}}
	a.LeftOut = fill(s, &a.Devices, s.Driver.Devices(), func(d *Device) bool {
		d.Uses = list(d.Uses)
		return true
	})
	return a
}

func (s *Server) claims(r *http.Request, head Head) any {
	if s.Driver == nil {
		return refusal(http.StatusNotFound, driverOff)
	}
	namespace := r.FormValue("namespace")
	a := ClaimsAnswer{Head: head, Claims: []Claim{}}
	a.LeftOut = fill(s, &a.Claims, s.Driver.Claims(), func(c *Claim) bool { return namespace == "" || c.Namespace == namespace })
	return a
}

// fill appends the wanted items to list until the response is full, and returns how many it omitted.
// wanted may modify its argument, which is a copy.
func fill[T any](s *Server, list *[]T, all []T, wanted func(*T) bool) (leftOut int) {
	budget := s.limit - margin
	for _, v := range all {
		if !wanted(&v) {
			continue
		}
		budget -= size(v)
		if budget < 0 {
			leftOut++
			continue
		}
		*list = append(*list, v)
	}
	return leftOut
}

// Devices lists the node's network devices.
func (c *Client) Devices(ctx context.Context) (*DevicesAnswer, error) {
	return get[DevicesAnswer](ctx, c, "/v1/devices", nil)
}

// Claims lists the prepared claims in namespace, or in all namespaces if it is empty.
func (c *Client) Claims(ctx context.Context, namespace string) (*ClaimsAnswer, error) {
	return get[ClaimsAnswer](ctx, c, "/v1/claims", url.Values{"namespace": {namespace}})
}
