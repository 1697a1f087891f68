// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/weftnet/weft/test/lab/audit"
)

// addressOperations edit a sticky network under its StatefulSet, or take leases away. Each then starts
// pods, which show a wrong address.
func addressOperations() []chaosOperation {
	return []chaosOperation{
		{1, (*chaos).excludeStickyAddress},
		{1, (*chaos).giveStickyAddressToGateway},
		{1, (*chaos).moveSubnet},
		{1, (*chaos).toggleSticky},
		{2, (*chaos).revertEdit},
		{2, (*chaos).renameNetwork},
		{1, (*chaos).shareSegment},
		{1, (*chaos).deleteLeases},
		{1, (*chaos).reapplyLeaseCRD},
		{1, (*chaos).restoreOlderLeases},
	}
}

func (c *chaos) objects() audit.Objects {
	c.t.Helper()
	o, err := audit.ReadObjects(c.t.Context(), c.kube, c.ns)
	c.must(err)
	return o
}

// stickyAddresses picks a sticky network, and returns the addresses that db-0 has or last had there.
func (c *chaos) stickyAddresses() (n *chaosNetwork, addresses []netip.Addr) {
	n = pick(c, c.networks[:2]...)
	for _, l := range c.objects().Leases {
		if strings.HasPrefix(l.Spec.Claim.Name, "db-0.") && n.allows(l.Spec.Address) {
			addresses = append(addresses, l.Spec.Address)
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return n, slices.Compact(addresses)
}

// editUnderStatefulSet audits between the edit and the restart, so that only the new configuration counts.
func (c *chaos) editUnderStatefulSet(n *chaosNetwork) {
	c.nad(n.Name, n.config())
	c.audit()
	c.restart(c.workloads[1])
}

func (c *chaos) excludeStickyAddress() {
	n, addresses := c.stickyAddresses()
	n.exclude = addresses
	c.note("exclude %s from %s", addresses, n.Name)
	c.editUnderStatefulSet(n)
}

func (c *chaos) giveStickyAddressToGateway() {
	n, addresses := c.stickyAddresses()
	if i := slices.IndexFunc(addresses, netip.Addr.Is4); i >= 0 {
		n.gateway = addresses[i]
	}
	c.note("set the gateway of %s to %s", n.Name, n.gateway)
	c.editUnderStatefulSet(n)
}

// moveSubnet renumbers a network's IPv4 range.
func (c *chaos) moveSubnet() {
	n := pick(c, c.networks[:2]...)
	n.exclude = nil
	n.gateway = netip.Addr{}
	c.setSubnet(n, nextSubnet(n.Subnets[0]))
}

func nextSubnet(p netip.Prefix) netip.Prefix {
	next := p.Addr().As4()
	next[2]++
	return netip.PrefixFrom(netip.AddrFrom4(next), p.Bits())
}

// setSubnet restarts all pods, because the two subnets have no router.
func (c *chaos) setSubnet(n *chaosNetwork, subnet netip.Prefix) {
	c.note("move %s from %s to %s", n.Name, n.Subnets[0], subnet)
	n.Subnets = []netip.Prefix{subnet, n.Subnets[1]}
	c.nad(n.Name, n.config())
	for _, w := range c.workloads {
		c.restart(w)
	}
}

// undoable picks a sticky network of the StatefulSet, and returns the addresses of its pods there. It restarts
// them first, so that none has an address which it would exchange for an earlier one.
func (c *chaos) undoable() (*chaosNetwork, map[netip.Addr]string) {
	db := c.workloads[1]
	n := pick(c, slices.DeleteFunc(slices.Clone(c.networks[:2]), func(n *chaosNetwork) bool { return !strings.Contains(db.networks, n.Name) })...)
	c.restart(db)
	return n, c.statefulAddresses(n)
}

// statefulAddresses returns the StatefulSet's pods by address, from leases that the audit has compared with the kernel.
func (c *chaos) statefulAddresses(n *chaosNetwork) map[netip.Addr]string {
	c.audit()
	pods := map[netip.Addr]string{}
	for _, l := range c.objects().Leases {
		for _, h := range l.Spec.Holders {
			if strings.HasPrefix(h.Pod.Name, "db-") && n.allows(l.Spec.Address) {
				pods[l.Spec.Address] = h.Pod.Name
			}
		}
	}
	return pods
}

func (c *chaos) wantAddresses(n *chaosNetwork, want map[netip.Addr]string) {
	c.t.Helper()
	if got := c.statefulAddresses(n); len(want) == 0 || !maps.Equal(got, want) {
		c.t.Fatalf("the StatefulSet has %v on %s, want its earlier addresses %v", got, n.Name, want)
	}
}

// awaitUnneeded waits until the operator has noticed that one of the addresses is not needed.
func (c *chaos) awaitUnneeded(addresses map[netip.Addr]string) {
	c.audit()
	c.await("the operator to notice the edit", func([]audit.Sandbox) error {
		for _, l := range c.objects().Leases {
			if _, unneeded := l.Metadata.Labels["holder.weftnet.github.io/unneeded_address"]; unneeded && addresses[l.Spec.Address] != "" {
				return nil
			}
		}
		return fmt.Errorf("none of %v is unneeded", addresses)
	})
}

// revertEdit restarts the StatefulSet during a mistake in its network, and again after the correction.
func (c *chaos) revertEdit() {
	n, before := c.undoable()
	subnet := n.Subnets[0]
	exclude := n.exclude
	if pick(c, false, true) {
		c.setSubnet(n, nextSubnet(subnet))
		c.awaitUnneeded(before)
		c.setSubnet(n, subnet)
	} else {
		n.exclude = slices.AppendSeq(slices.Clone(exclude), maps.Keys(before))
		c.note("exclude %s from %s by mistake", n.exclude, n.Name)
		c.editUnderStatefulSet(n)
		c.awaitUnneeded(before)
		n.exclude = exclude
		c.note("revert that")
		c.editUnderStatefulSet(n)
	}
	c.wantAddresses(n, before)
}

func (c *chaos) toggleSticky() {
	n, before := c.undoable()
	set := func(sticky bool) {
		n.Sticky = sticky
		c.note("set sticky of %s to %t", n.Name, sticky)
		c.nad(n.Name, n.config())
		c.restart(c.workloads[1])
	}
	set(false)
	c.awaitUnneeded(before)
	set(true)
	c.wantAddresses(n, before)
}

// renameNetwork gives a NAD another name, and then its own again.
func (c *chaos) renameNetwork() {
	n, before := c.undoable()
	for _, name := range []string{"renamed", n.Name} {
		old := n.Name
		n.Name = name
		c.note("rename %s to %s", old, name)
		c.nad(name, n.config())
		c.publish()
		for _, w := range c.workloads {
			w.networks = strings.Replace(w.networks, old, name, 1)
			c.restart(w)
		}
		c.wantAddresses(n, before)
		c.kubectl("delete", "service", old)
		c.deleteNAD(old)
		c.awaitClaims("the claims to follow their network", func(claim audit.Claim, ip netip.Addr, _ []audit.Lease) bool {
			return before[ip] == "" || claim.Spec.Network == name
		})
	}
}

// awaitClaims waits until ok accepts each address of each claim.
func (c *chaos) awaitClaims(what string, ok func(audit.Claim, netip.Addr, []audit.Lease) bool) {
	c.await(what, func([]audit.Sandbox) error {
		o := c.objects()
		for _, claim := range o.Claims {
			for _, ip := range claim.Status.IPs {
				if !ok(claim, ip.Addr(), o.Leases) {
					return fmt.Errorf("claim %s has %s", claim.Metadata.Name, ip)
				}
			}
		}
		return nil
	})
}

// shareSegment copies a NAD for another team, and adds or removes network_name in one and then the other.
func (c *chaos) shareSegment() {
	n := pick(c, c.networks[:2]...)
	twin := *n
	twin.Name = "twin"
	twin.Sticky = false
	twin.Published = false
	team := &workload{kind: "Deployment", name: "team", networks: twin.Name, replicas: 2}
	c.networks = append(c.networks, &twin)
	c.workloads = append(c.workloads, team)
	c.note("copy %s as %s, with the workload %s", n.Name, twin.Name, team.name)
	c.nad(twin.Name, twin.config())
	c.applyWorkload(team)
	space := ""
	if n.Space == "" {
		space = "vlan30"
	}
	for _, edited := range pick(c, []*chaosNetwork{n, &twin}, []*chaosNetwork{&twin, n}) {
		c.audit()
		edited.Space = space
		c.note("set the network_name of %s to %q", edited.Name, space)
		c.nad(edited.Name, edited.config())
		c.restart(team)
		c.restart(c.workloads[0])
	}
	c.audit()
	c.kubectl("delete", "deployment", team.name, "--cascade=foreground")
	c.deleteNAD(twin.Name)
	c.networks = c.networks[:len(c.networks)-1]
	c.workloads = c.workloads[:len(c.workloads)-1]
}

func (c *chaos) leases() dynamic.ResourceInterface {
	config := c.cp.Config()
	config.QPS = -1
	return dynamic.NewForConfigOrDie(config).Resource(schema.GroupVersionResource{Group: "weftnet.github.io", Version: "v1alpha1", Resource: "addressleases"})
}

// afterLoss waits until the agents and the operator have recreated the leases, and then starts pods.
func (c *chaos) afterLoss() {
	c.audit()
	c.awaitClaims("the claims' leases", func(claim audit.Claim, ip netip.Addr, leases []audit.Lease) bool {
		n := c.network(claim.Spec.Network)
		return !slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(ip) }) ||
			slices.ContainsFunc(leases, func(l audit.Lease) bool { return l.Spec.Address == ip && l.Spec.Space == n.Space })
	})
	c.restart(c.workloads[0])
}

func (c *chaos) deleteLeases() {
	c.note("delete all leases")
	c.must(c.leases().DeleteCollection(c.t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	c.afterLoss()
}

// reapplyLeaseCRD deletes the CRD with all leases and creates it again, as a GitOps tool may.
func (c *chaos) reapplyLeaseCRD() {
	const name = "crd/addressleases.weftnet.github.io"
	c.note("delete and create the AddressLease CRD")
	var crd unstructured.Unstructured
	c.must(json.Unmarshal([]byte(c.kubectl("get", name, "--output=json")), &crd))
	crd.SetResourceVersion("")
	manifest, err := json.Marshal(&crd)
	c.must(err)
	c.kubectl("delete", name)
	_, err = c.cp.Kubectl(c.t.Context(), string(manifest), "create", "--filename=-")
	c.must(err)
	c.afterLoss()
}

// restoreOlderLeases replaces the leases with those from before a rollout.
func (c *chaos) restoreOlderLeases() {
	ctx := c.t.Context()
	leases := c.leases()
	backup, err := leases.List(ctx, metav1.ListOptions{})
	c.must(err)
	c.restart(c.workloads[0])
	c.audit()
	c.note("restore the %d leases from before that rollout", len(backup.Items))
	c.must(leases.DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{}))
	for _, l := range backup.Items {
		l.SetResourceVersion("")
		c.wait("the older lease", func() error {
			_, err := leases.Create(ctx, &l, metav1.CreateOptions{})
			if apierrors.IsAlreadyExists(err) { // an agent was faster
				_ = leases.Delete(ctx, l.GetName(), metav1.DeleteOptions{}) // a failure shows in the next create
				_, err = leases.Create(ctx, &l, metav1.CreateOptions{})
			}
			return err
		})
	}
	c.afterLoss()
}
