// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/explain"
	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/ipam"
)

// checkIPAM checks that Weft can allocate addresses for the networks that need it.
func (d *ClusterDoctor) checkIPAM(ctx context.Context) {
	pools := get.Pools(d.nads, d.agents)
	networks := get.NeededPlugins(d.nads)[ipam.Type]
	if len(pools.Pools)+len(networks) == 0 {
		return
	}
	if len(d.agents) == 0 {
		d.Add(ResultWarn, checks.IPAM, "weft-ipam requires weft-agent; needed by "+output.Some(networks), "when you install Weft, "+get.EnableIPAM)
		return
	}
	d.Unseen = append(d.Unseen, pools.Unseen...)
	before := len(d.Checks)
	d.checkIPAMEnabled(networks)
	err := pools.CountLeases(ctx, d.api)
	if cluster.NotServed(err) {
		d.Add(ResultFault, checks.IPAM, "the AddressLease CRD is not installed, so Weft cannot allocate addresses", "apply deploy/ipam/crd-addressleases.yaml")
	} else if err != nil {
		d.Skip("free addresses: %v", err)
	}

	valid := 0
	for _, p := range pools.Pools {
		if object := "NetworkAttachmentDefinition " + p.Namespace + "/" + p.Name; !d.invalid[object] { // lintObjects reports the others
			valid++
			d.checkPool(object, p)
		}
	}
	if err == nil && len(d.Checks) == before && valid > 0 {
		d.OK(checks.IPAM, "%s with free addresses", output.Count(valid, "pool"))
	}
	d.checkRandomPicks(pools.Pools)
}

// checkLeases warns about pods whose addresses are not leased to them.
func (d *ClusterDoctor) checkLeases(ctx context.Context, list *get.AddressList) {
	unleased, err := list.Unleased(ctx, d.api, d.nads)
	if err != nil && !cluster.NotServed(err) { // checkIPAM reports a missing CRD
		d.Skip("leases of the pods' addresses: %v", err)
	}
	pods := map[string][]string{} // by network
	for _, a := range d.stillInUse(ctx, unleased) {
		pods[a.Network] = append(pods[a.Network], a.Namespace+"/"+a.Name+" ("+a.IP+")")
	}
	for _, network := range slices.Sorted(maps.Keys(pods)) {
		d.AddAt(ResultWarn, checks.Addresses, "network "+network, "",
			"other pods can get the addresses of "+output.Some(pods[network])+", which are not leased to them",
			"a running agent recreates a lost lease within seconds; if this lasts, recreate these pods")
	}
}

// stillInUse omits the addresses whose pods have ended since they were listed, which in a large cluster is long
// before the leases are. It reads a network's pods only until one confirms the warning.
func (d *ClusterDoctor) stillInUse(ctx context.Context, addresses []get.Address) []get.Address {
	confirmed := map[string]bool{}
	return slices.DeleteFunc(addresses, func(a get.Address) bool {
		confirmed[a.Network] = confirmed[a.Network] || !a.PodEnded(ctx, d.api)
		return !confirmed[a.Network]
	})
}

func (d *ClusterDoctor) checkIPAMEnabled(networks []string) {
	var disabled []string
	for _, node := range d.nodes {
		if a := d.agents[node.Name]; a != nil && a.Report != nil && !a.Allocates(ipam.Type) {
			disabled = append(disabled, node.Name)
		}
	}
	if len(disabled) > 0 && len(networks) > 0 {
		d.ipamDisabled(output.Some(disabled), need{by: networks, fault: d.podWaits(disabled, networks)})
	}
}

func (r *Report) ipamDisabled(nodes string, n need) {
	result := faultIf(n.fault)
	r.Add(result, checks.IPAM, "weft-ipam is disabled on "+nodes+"; needed by "+output.Some(n.by), get.EnableIPAM)
}

func (d *ClusterDoctor) checkPool(object string, p get.Pool) {
	switch {
	case p.Problem != "":
		d.AddAt(ResultFault, checks.IPAM, object, "", p.Problem, "correct spec.config; weft lint -f FILE shows the line")
	case float64(p.Used) >= 0.9*float64(p.Usable.Size()):
		d.AddAt(ResultWarn, checks.IPAM, object, "", fmt.Sprintf("range %s has %s of %s addresses free", p.Range, p.Free, p.Size), explain.FreeAddresses)
	}
}

// checkRandomPicks warns about IPv4 pools that cover a whole subnet but for its gateway. With
// plugins that count upwards, such a range can work for years beside hosts at high addresses.
func (d *ClusterDoctor) checkRandomPicks(pools []get.Pool) {
	byDefault := false
	for _, a := range d.agents {
		byDefault = byDefault || (a.Allocates(ipam.Type) && ipam.Order(a.Report.IPAMOrder) != ipam.OrderLowest)
	}
	var networks []string
	for _, p := range pools {
		const unusable = 3 // the first and last address, and the gateway
		if p.Order == "" && byDefault && p.Range.Addr().Is4() && p.Usable.Size()+unusable >= ipam.NewSet(ipam.Span(p.Range)).Size() {
			networks = append(networks, p.Namespace+"/"+p.Name)
		}
	}
	if len(networks) > 0 {
		d.Add(ResultWarn, checks.IPAM,
			"addresses are picked at random from the whole subnet of "+output.Some(slices.Compact(networks))+
				", so a pod can get the address of a router or another host",
			`set exclude, or range_start and range_end; if only pods use the subnet, confirm with "order": "random" in ipam`)
	}
}

// checkBuiltInIPAM reports why weft-ipam is unavailable, and edits needs so that no IPAM type that
// Weft provides is reported as a missing plugin.
func (d *NodeDoctor) checkBuiltInIPAM(needs Needs) {
	var served []string
	if d.state != nil {
		served = d.state.State.IPAM
	}
	if slices.Contains(served, ipam.TypeWhereabouts) {
		delete(needs, ipam.TypeWhereabouts)
	}
	n := needs[ipam.Type]
	if n == nil {
		return
	}
	switch _, err := d.FS.FindPlugin(ipam.Type, d.BinDir); {
	case len(served) == 0 && (d.state != nil || err != nil):
		d.ipamDisabled("this node", *n)
	case err != nil:
		d.Add(ResultFault, checks.IPAM, err.Error(), "restart the agent's pod, which installs weft-ipam")
	default:
		return
	}
	delete(needs, ipam.Type)
}
