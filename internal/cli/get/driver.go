// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package get

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/devices"
	"github.com/weftnet/weft/internal/kube/rest"
)

// NodeDevices is the output of get devices on a node.
type NodeDevices struct {
	debug.DevicesAnswer
	Unseen []string `json:"unseen"`
}

// NodeClaims is the output of get claims on a node.
type NodeClaims struct {
	debug.ClaimsAnswer
	Unseen []string `json:"unseen"`
}

// AgentDevices lists the network devices of the agent's node.
func AgentDevices(ctx context.Context, agent *debug.Client, r Request) (output.Result, error) {
	answer, err := agent.Devices(ctx)
	if err != nil {
		return output.Result{}, err
	}
	l := &NodeDevices{*answer, Truncated(answer.LeftOut, "device")}
	names := Keep(r, &l.Devices, func(item debug.Device) string { return item.Name })
	return output.Result{Value: l, Table: l.WriteTable, Names: names, Notes: l.Unseen}, nil
}

// AgentClaims lists the claims prepared on the agent's node.
func AgentClaims(ctx context.Context, agent *debug.Client, r Request) (output.Result, error) {
	answer, err := agent.Claims(ctx, r.Namespace)
	if err != nil {
		return output.Result{}, err
	}
	l := &NodeClaims{*answer, Truncated(answer.LeftOut, "claim")}
	names := Keep(r, &l.Claims, func(item debug.Claim) string { return item.Name })
	return output.Result{Value: l, Table: l.WriteTable, Names: names, Notes: l.Unseen}, nil
}

// WriteTable prints one row per allocation or free device.
func (n *NodeDevices) WriteTable(w io.Writer) error {
	rows := [][]string{{"NAME", "MANAGER", "PRESENT", "POOL", "CLAIM", "POD"}}
	for _, d := range n.Devices {
		if len(d.Uses) == 0 {
			rows = append(rows, []string{d.Name, d.Manager, output.YesNo(d.Present), "-", "-", "-"})
		}
		for _, u := range d.Uses {
			rows = append(rows, []string{d.Name, d.Manager, output.YesNo(d.Present), u.Pool, u.Namespace + "/" + u.Claim, podOf(u.Namespace, u.Pod, u.PodUID)})
		}
	}
	return output.Table(w, rows)
}

func podOf(namespace, name, uid string) string {
	switch {
	case name != "":
		return namespace + "/" + name
	case uid != "":
		return "UID " + uid + ", which the agent does not know"
	}
	return "-"
}

// WriteTable prints one row per device.
func (n *NodeClaims) WriteTable(w io.Writer) error {
	rows := [][]string{{"NAMESPACE", "NAME", "POD", "POOL", "DEVICE", "INTERFACE", "VLAN", "PROBLEM"}}
	for _, c := range n.Claims {
		for _, d := range c.Devices {
			vlan := "-"
			if d.VLAN != 0 {
				vlan = strconv.Itoa(int(d.VLAN))
			}
			rows = append(rows, []string{
				c.Namespace, c.Name, podOf(c.Namespace, c.Pod, c.PodUID), d.Pool, d.Device, cmp.Or(d.Interface, "-"), vlan, output.OneLine(c.Fault),
			})
		}
	}
	return output.Table(w, rows)
}

// DeviceList is the output of get devices.
type DeviceList struct {
	Devices []OfferedDevice `json:"devices"`
	Unseen  []string        `json:"unseen"`
}

// OfferedDevice is a device in a ResourceSlice of the network driver.
type OfferedDevice struct {
	Node    string `json:"node"`
	Pool    string `json:"pool"` // without the node prefix
	Name    string `json:"name"`
	Manager string `json:"manager"`
	Driver  string `json:"driver"`
	// Claim is the namespace/name of the claim that has the device, if any.
	Claim string `json:"claim,omitempty"`
}

// ClaimList is the output of get claims.
type ClaimList struct {
	Claims []AllocatedClaim `json:"claims"`
	Unseen []string         `json:"unseen"`
}

// AllocatedClaim is a claim with a device of the network driver.
type AllocatedClaim struct {
	Namespace string            `json:"namespace"`
	Name      string            `json:"name"`
	Pods      []string          `json:"pods"` // from status.reservedFor
	Devices   []AllocatedDevice `json:"devices"`
}

// AllocatedDevice is one device of a claim.
type AllocatedDevice struct {
	Node      string `json:"node"`
	Pool      string `json:"pool"`
	Device    string `json:"device"`
	Ready     bool   `json:"ready"` // the device's Ready condition
	Interface string `json:"interface,omitempty"`
}

// deviceKey identifies a device within the cluster.
func deviceKey(driver, pool, name string) string { return driver + "\x00" + pool + "\x00" + name }

// ListDevices lists the network driver's published devices.
func ListDevices(ctx context.Context, finder rest.Finder, req Request) (output.Result, error) {
	list, err := Devices(ctx, Request{Labels: req.Labels, Fields: req.Fields}.Select(finder, rest.ResourceSlices())) // the selectors apply to the slices
	if err != nil {
		return output.Result{}, err
	}
	names := Keep(req, &list.Devices, func(item OfferedDevice) string { return item.Name })
	return output.Result{Value: list, Table: list.WriteTable, Names: names, Notes: list.Unseen}, nil
}

// Devices returns the published devices with their claims. The driver's name is configurable, so it
// recognises them by their pool and deviceManager attributes.
func Devices(ctx context.Context, api lister) (*DeviceList, error) {
	slicesOf, err := api.List(ctx, rest.ResourceSlices(), "")
	if err != nil {
		return nil, err
	}
	claims, err := api.List(ctx, rest.ResourceClaims(), "")
	if err != nil {
		return nil, err
	}

	taken := map[string]string{}
	for _, o := range claims {
		for _, r := range results(o) {
			if !r.AdminAccess { // which leaves the device free
				taken[deviceKey(r.Driver, r.Pool, r.Device)] = o.Meta.Namespace + "/" + o.Meta.Name
			}
		}
	}

	list := &DeviceList{Devices: []OfferedDevice{}, Unseen: []string{"unpublished devices (run this command on the node)"}}
	for _, o := range slicesOf {
		var s struct {
			Spec struct {
				NodeName string
				Driver   string
				Pool     struct{ Name string }
				Devices  []devices.Device
			}
		}
		if json.Unmarshal(o.Raw, &s) != nil {
			continue
		}

		for _, d := range s.Spec.Devices {
			pool, manager := attribute(d, "pool"), attribute(d, "deviceManager")
			if pool == "" || manager == "" {
				continue // belongs to another driver
			}
			list.Devices = append(list.Devices, OfferedDevice{
				Node:    s.Spec.NodeName,
				Pool:    pool,
				Name:    d.Name,
				Manager: manager,
				Driver:  s.Spec.Driver,
				Claim:   taken[deviceKey(s.Spec.Driver, s.Spec.Pool.Name, d.Name)],
			})
		}
	}

	slices.SortFunc(list.Devices, func(a, b OfferedDevice) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Name, b.Name))
	})
	return list, nil
}

func attribute(d devices.Device, name string) string {
	if v := d.Attributes[name].String; v != nil {
		return *v
	}
	return ""
}

// results returns a claim's allocated devices.
func results(o rest.Object) []devices.Result {
	var c devices.Claim
	if json.Unmarshal(o.Raw, &c) != nil || c.Status.Allocation == nil {
		return nil
	}
	return c.Status.Allocation.Devices.Results
}

// claimStatus holds a claim's consumers and prepared devices.
type claimStatus struct {
	Status struct {
		ReservedFor []struct{ Resource, Name string }
		Devices     []preparedDevice
	}
}

type preparedDevice struct {
	Driver, Pool, Device string
	Conditions           []struct{ Type, Status string }
	NetworkData          *struct{ InterfaceName string }
}

// ListClaims lists the claims with a device from a NODE/POOL pool that either has the default driver name
// or reports network data.
func ListClaims(ctx context.Context, finder rest.Finder, req Request) (output.Result, error) {
	api := req.Select(finder, rest.ResourceClaims())
	objects, err := api.List(ctx, rest.ResourceClaims(), req.Namespace)
	if err != nil {
		return output.Result{}, err
	}
	list := &ClaimList{Claims: []AllocatedClaim{}, Unseen: []string{"whether the devices are in their pods (run this command on the node)"}}
	for _, o := range objects {
		var c claimStatus
		if json.Unmarshal(o.Raw, &c) != nil {
			continue
		}
		a := AllocatedClaim{Namespace: o.Meta.Namespace, Name: o.Meta.Name, Pods: []string{}, Devices: []AllocatedDevice{}}
		for _, r := range c.Status.ReservedFor {
			if r.Resource == "pods" {
				a.Pods = append(a.Pods, r.Name)
			}
		}
		for _, r := range results(o) {
			if d, ok := allocated(r, c.Status.Devices); ok {
				a.Devices = append(a.Devices, d)
			}
		}
		if len(a.Devices) > 0 {
			list.Claims = append(list.Claims, a)
		}
	}
	names := Keep(req, &list.Claims, func(item AllocatedClaim) string { return item.Name })
	return output.Result{Value: list, Table: list.WriteTable, Names: names, Notes: list.Unseen}, nil
}

func allocated(r devices.Result, status []preparedDevice) (AllocatedDevice, bool) {
	node, pool, ok := strings.Cut(r.Pool, "/")
	d := AllocatedDevice{Node: node, Pool: pool, Device: r.Device}
	ours := ok && r.Driver == v2alpha1.DefaultDriverName
	for _, s := range status {
		if s.Driver != r.Driver || s.Pool != r.Pool || s.Device != r.Device {
			continue
		}
		for _, c := range s.Conditions {
			d.Ready = d.Ready || (c.Type == "Ready" && c.Status == "True")
		}
		if s.NetworkData != nil {
			d.Interface = s.NetworkData.InterfaceName
			ours = ours || ok
		}
	}
	return d, ours
}

// WriteTable prints the devices.
func (l *DeviceList) WriteTable(w io.Writer) error {
	rows := [][]string{{"NODE", "POOL", "NAME", "MANAGER", "CLAIM"}}
	for _, d := range l.Devices {
		rows = append(rows, []string{d.Node, d.Pool, d.Name, d.Manager, cmp.Or(d.Claim, "-")})
	}
	return output.Table(w, rows)
}

// WriteTable prints one row per device.
func (l *ClaimList) WriteTable(w io.Writer) error {
	rows := [][]string{{"NAMESPACE", "NAME", "PODS", "NODE", "POOL", "DEVICE", "READY", "INTERFACE"}}
	for _, c := range l.Claims {
		for _, d := range c.Devices {
			rows = append(rows, []string{
				c.Namespace, c.Name, cmp.Or(strings.Join(c.Pods, ","), "-"), d.Node, d.Pool, d.Device, output.YesNo(d.Ready), cmp.Or(d.Interface, "-"),
			})
		}
	}
	return output.Table(w, rows)
}
