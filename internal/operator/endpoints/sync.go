// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	toolscache "k8s.io/client-go/tools/cache"
	sliceutil "k8s.io/endpointslice/util"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/host/statedir"
	"github.com/weftnet/weft/internal/kube/service"
	"github.com/weftnet/weft/internal/operator/cache"
)

// Reasons of the Warning events on a Service.
const (
	reasonInvalid    = "InvalidServiceNetwork"
	reasonIncomplete = "IncompleteEndpoints"
)

// Limits of the delay before a failed Service is retried.
const (
	firstRetry = 10 * time.Millisecond
	lastRetry  = time.Minute
)

var errStale = errors.New("the cache lacks the last write to the slices")

func (c *Controller) work(ctx context.Context) {
	for {
		name, stopped := c.queue.Get()
		if stopped || ctx.Err() != nil {
			return
		}
		err := c.sync(ctx, name)
		if err == nil {
			c.queue.Forget(name)
		} else {
			c.queue.AddRateLimited(name)
		}
		if err != nil && !errors.Is(err, errStale) {
			c.cfg.Log.WarnContext(ctx, "cannot write all endpoints of a Service; retrying", "service", name.String(), "error", err)
		}
		c.queue.Done(name)
	}
}

// sync brings the slices of one Service up to date. An invalid Service loses its slices, because their
// addresses would pass to other pods unnoticed.
func (c *Controller) sync(ctx context.Context, name toolscache.ObjectName) error {
	s := c.services.Get(name.String())
	existing := c.slices.Find(byService, name.String())
	if s == nil || !service.Annotated(s) {
		c.warned.Delete(name)
		return c.remove(ctx, name, existing)
	}
	binding, err := service.Parse(s)
	if err != nil {
		c.warn(s, reasonInvalid, err)
		return c.remove(ctx, name, existing)
	}
	existing = slices.DeleteFunc(existing, func(slice *discoveryv1.EndpointSlice) bool { return slice.DeletionTimestamp != nil })
	if c.tracker.StaleSlices(s, existing) {
		return errStale
	}
	pods, omitted := c.endpoints(s, binding, existing)
	c.warn(s, reasonIncomplete, omitted)
	return c.reconciler.Reconcile(logr.FromSlogHandler(c.cfg.Log.Handler()), s, pods, existing, time.Time{})
}

func (c *Controller) remove(ctx context.Context, name toolscache.ObjectName, existing []*discoveryv1.EndpointSlice) error {
	// A slice that is not cached yet is then unknown to the tracker, and queues the Service when it arrives.
	c.tracker.DeleteService(name.Namespace, name.Name)
	c.reconciler.DeleteService(name.Namespace, name.Name)
	for _, slice := range existing {
		err := c.cfg.Client.DiscoveryV1().EndpointSlices(slice.Namespace).Delete(ctx, slice.Name, metav1.DeleteOptions{})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete EndpointSlice %s: %w", slice.Name, err)
		}
	}
	return nil
}

// warn records problem as an event, unless it is nil or the same as the last one.
func (c *Controller) warn(s *corev1.Service, reason string, problem error) {
	name := toolscache.MetaObjectToName(s)
	if problem == nil {
		c.warned.Delete(name)
		return
	}
	text := string(s.UID) + problem.Error()
	if last, _ := c.warned.Swap(name, text); last != text {
		c.recorder.Event(s, corev1.EventTypeWarning, reason, problem.Error())
	}
}

// endpoints returns copies of the selected pods with their addresses on the network as pod IPs, and the
// first reason for omitting an address.
//
// Whoever can edit a pod can edit its network-status, so a new address must be leased to the pod or fit
// the NAD. One that is already published stays, because editing a NAD does not change running pods.
func (c *Controller) endpoints(s *corev1.Service, binding service.Binding, existing []*discoveryv1.EndpointSlice) (pods []*corev1.Pod, omitted error) {
	network := binding.Network.String()
	nad := c.nads.Get(network)
	if nad == nil {
		omitted = fmt.Errorf("annotation %s: NetworkAttachmentDefinition %s does not exist; create it or correct the name", service.NetworkAnnotation, network)
	}
	published, taken := publishedAddresses(existing), map[netip.Addr]bool{}
	selected := slices.DeleteFunc(c.pods.In(s.Namespace), func(pod *corev1.Pod) bool {
		return pod.Spec.NodeName == "" || !binding.Selector.Matches(labels.Set(pod.Labels))
	})
	slices.SortFunc(selected, preferred)
	for _, pod := range selected {
		endpoint := *pod
		leased, claimed := c.leased(pod, network)
		for _, addr := range slices.Concat(reported(pod, network), claimed) {
			if !slices.Contains(leased, addr) && !published[podAddress{pod.UID, addr}] {
				if err := admits(nad, pod, addr); err != nil {
					omitted = cmp.Or(omitted, fmt.Errorf("address %s of pod %s on network %s is not published: %w", addr, pod.Name, network, err))
					continue
				}
			}
			if !taken[addr] {
				taken[addr] = true
				endpoint.Status.PodIPs = append(endpoint.Status.PodIPs, corev1.PodIP{IP: addr.String()})
			}
		}
		pods = append(pods, &endpoint)
	}
	return pods, omitted
}

// admits returns why a pod cannot have got addr from nad, which is nil if it does not exist.
func admits(nad *cache.NAD, pod *corev1.Pod, addr netip.Addr) error {
	if nad == nil {
		return errors.New("the network does not exist")
	}
	if nad.Subnets != nil && !slices.ContainsFunc(nad.Subnets, func(subnet netip.Prefix) bool { return subnet.Contains(addr) }) {
		return errors.New("it is outside the network's subnets; recreate the pod")
	}
	return nad.Rules.Admit(pod.Namespace)
}

// preferred orders the pods that share an address, as the launchers of a migrating VM do.
func preferred(a, b *corev1.Pod) int {
	rank := func(pod *corev1.Pod) (n int) {
		if !sliceutil.IsPodReady(pod) {
			n += 2
		}
		if pod.DeletionTimestamp != nil {
			n++
		}
		return n
	}
	return cmp.Or(rank(a)-rank(b), a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name))
}

// reported returns the addresses in the pod's network-status that an EndpointSlice may hold.
func reported(pod *corev1.Pod, network string) (all []netip.Addr) {
	var entries []netstatus.Entry
	_ = json.Unmarshal([]byte(pod.Annotations[plan.StatusAnnotation]), &entries) // an invalid annotation lists nothing
	for _, e := range entries {
		for _, text := range e.IPs {
			if addr, err := netip.ParseAddr(text); err == nil && e.Name == network && addr.IsGlobalUnicast() && addr.Zone() == "" {
				all = append(all, addr.Unmap())
			}
		}
	}
	return all
}

// leased returns the pod's leased addresses on the network, and those among them that belong to claimed
// devices, which network-status does not list.
func (c *Controller) leased(pod *corev1.Pod, network string) (all, claimed []netip.Addr) {
	if !c.cfg.Leases {
		return nil, nil
	}
	for _, l := range c.leases.Find(byPodUID, string(pod.UID)) {
		addr, err := netip.ParseAddr(l.Spec.Address)
		holds := func(h v1alpha1.Holder) bool { return h.Pod.UID == string(pod.UID) && l.NetworkOf(h) == network }
		if err != nil || !slices.ContainsFunc(l.Spec.Holders, holds) {
			continue
		}
		all = append(all, addr)
		if slices.ContainsFunc(l.Spec.Holders, func(h v1alpha1.Holder) bool {
			return h.Pod.UID == string(pod.UID) && strings.HasPrefix(h.Record, statedir.Devices+"/")
		}) {
			claimed = append(claimed, addr)
		}
	}
	slices.SortFunc(claimed, netip.Addr.Compare) // the index has no order
	return all, claimed
}

type podAddress struct {
	pod  types.UID
	addr netip.Addr
}

func publishedAddresses(existing []*discoveryv1.EndpointSlice) map[podAddress]bool {
	all := map[podAddress]bool{}
	for _, slice := range existing {
		for _, e := range slice.Endpoints {
			for _, text := range e.Addresses {
				if addr, err := netip.ParseAddr(text); err == nil && e.TargetRef != nil {
					all[podAddress{e.TargetRef.UID, addr}] = true
				}
			}
		}
	}
	return all
}
