// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package endpoints writes the EndpointSlices of Services on secondary networks.
//
// It gives Kubernetes' own reconciler copies of the selected pods whose IPs are those on the network.
// Only the leader writes, and only after the cache has synced. While no operator runs, the slices go
// stale but keep working.
package endpoints

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	toolscache "k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/endpointslice"
	sliceutil "k8s.io/endpointslice/util"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/kube/service"
	"github.com/weftnet/weft/internal/operator/cache"
)

const (
	workers           = 5
	endpointsPerSlice = 100 // Kubernetes' default
)

// Config configures a Controller.
type Config struct {
	Client kubernetes.Interface
	Cache  *cache.Cache
	Leases bool // AddressLeases exist and may be watched
	Log    *slog.Logger
}

// Controller is a manager.Runnable for the leader.
type Controller struct {
	*cache.Subscription

	cfg        Config
	events     record.EventBroadcaster
	recorder   record.EventRecorder
	tracker    *sliceutil.EndpointSliceTracker
	reconciler *endpointslice.Reconciler
	queue      workqueue.TypedRateLimitingInterface[toolscache.ObjectName]
	warned     sync.Map // the last warning of each Service, by toolscache.ObjectName

	services cache.Store[corev1.Service]
	pods     cache.Store[corev1.Pod]
	slices   cache.Store[discoveryv1.EndpointSlice]
	nads     cache.Store[cache.NAD]
	leases   cache.Store[v1alpha1.AddressLease] // only with Config.Leases
}

// New returns a Controller. The cache must not have started.
func New(cfg Config) *Controller {
	s := cfg.Cache.Subscribe("Services, pods and networks; check the ClusterRole weft-operator-services")
	c := &Controller{
		Subscription: s, cfg: cfg, events: record.NewBroadcaster(), tracker: sliceutil.NewEndpointSliceTracker(),
		queue: workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[toolscache.ObjectName](firstRetry, lastRetry)),
	}
	c.recorder = c.events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "weft-operator"})
	c.services = cfg.Cache.Services.Watch(s, c.serviceChanged, annotatedByNamespace, byNetwork)
	c.pods = cfg.Cache.Pods.Watch(s, c.podChanged)
	c.slices = cfg.Cache.Slices.Watch(s, c.sliceChanged, byService)
	c.nads = cfg.Cache.NADs.Watch(s, c.networkChanged)
	if cfg.Leases {
		c.leases = cfg.Cache.Leases.Watch(s, c.leaseChanged, byPodUID)
	}
	// Nodes need no handler: a Service is retried while one of its pods' nodes is missing.
	nodes := nodeLister{cfg.Cache.Nodes.Watch(s, nil)}
	c.reconciler = endpointslice.NewReconciler(cfg.Client, nodes, endpointsPerSlice, c.tracker, nil, c.recorder, cache.ManagedBy,
		endpointslice.WithPreferSameTrafficDistributionEnabled(true))
	return c
}

// Indexes of the cached objects.
var (
	annotatedByNamespace = cache.Index[corev1.Service]{Name: "annotated", Keys: func(s *corev1.Service) []string {
		if !service.Annotated(s) {
			return nil
		}
		return []string{s.Namespace}
	}}
	byNetwork = cache.Index[corev1.Service]{Name: "network", Keys: func(s *corev1.Service) []string {
		binding, err := service.Parse(s)
		if err != nil {
			return nil
		}
		return []string{binding.Network.String()}
	}}
	byService = cache.Index[discoveryv1.EndpointSlice]{Name: "service", Keys: func(s *discoveryv1.EndpointSlice) []string {
		return []string{serviceOf(s).String()}
	}}
	byPodUID = cache.Index[v1alpha1.AddressLease]{Name: "pod", Keys: func(l *v1alpha1.AddressLease) (uids []string) {
		for _, h := range l.Spec.Holders {
			uids = append(uids, h.Pod.UID)
		}
		return uids
	}}
)

func serviceOf(s *discoveryv1.EndpointSlice) toolscache.ObjectName {
	return toolscache.NewObjectName(s.Namespace, s.Labels[discoveryv1.LabelServiceName])
}

// nodeLister gives the reconciler the cached nodes, from which it reads the zone.
type nodeLister struct{ store cache.Store[cache.Node] }

// Get implements corelisters.NodeLister.
func (l nodeLister) Get(name string) (*corev1.Node, error) {
	if n := l.store.Get(name); n != nil {
		return &corev1.Node{ObjectMeta: n.ObjectMeta}, nil
	}
	return nil, apierrors.NewNotFound(corev1.Resource("node"), name)
}

// List implements corelisters.NodeLister. The reconciler does not call it.
func (nodeLister) List(labels.Selector) ([]*corev1.Node, error) { return nil, errors.ErrUnsupported }

func (c *Controller) serviceChanged(old, now *corev1.Service) {
	for _, s := range []*corev1.Service{old, now} {
		if s != nil && service.Annotated(s) {
			c.queue.Add(toolscache.MetaObjectToName(s))
		}
	}
}

func (c *Controller) podChanged(old, now *corev1.Pod) {
	if old != nil && now != nil {
		unversioned := *old
		unversioned.ResourceVersion = now.ResourceVersion
		if equality.Semantic.DeepEqual(&unversioned, now) {
			return
		}
	}
	for _, pod := range []*corev1.Pod{old, now} {
		if pod == nil || pod.Spec.NodeName == "" {
			continue
		}
		for _, s := range c.services.Find(annotatedByNamespace, pod.Namespace) {
			if binding, err := service.Parse(s); err == nil && binding.Selector.Matches(labels.Set(pod.Labels)) {
				c.queue.Add(toolscache.MetaObjectToName(s))
			}
		}
	}
}

// sliceChanged repairs changes by others, and removes the slices of a Service that lost its annotations
// while no operator ran.
func (c *Controller) sliceChanged(old, now *discoveryv1.EndpointSlice) {
	switch {
	case now == nil && old != nil && !c.tracker.HandleDeletion(old):
		c.queue.Add(serviceOf(old))
	case now != nil && c.tracker.ShouldSync(now):
		c.queue.Add(serviceOf(now))
	}
}

func (c *Controller) networkChanged(old, now *cache.NAD) {
	for _, n := range []*cache.NAD{old, now} {
		if n != nil {
			for _, s := range c.services.Find(byNetwork, n.Namespace+"/"+n.Name) {
				c.queue.Add(toolscache.MetaObjectToName(s))
			}
		}
	}
}

func (c *Controller) leaseChanged(old, now *v1alpha1.AddressLease) {
	for _, l := range []*v1alpha1.AddressLease{old, now} {
		if l != nil {
			for _, h := range l.Spec.Holders {
				c.podChanged(nil, c.pods.Get(h.Pod.String()))
			}
		}
	}
}

// Start runs the controller until ctx ends.
func (c *Controller) Start(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	defer c.queue.ShutDown()
	defer c.events.Shutdown()
	c.events.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: c.cfg.Client.CoreV1().Events("")})
	if c.Wait(ctx) {
		for range workers {
			running.Go(func() { c.work(ctx) })
		}
	}
	<-ctx.Done()
	return nil
}
