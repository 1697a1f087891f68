// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package endpoints writes the EndpointSlices of Services on secondary networks.
//
// It gives Kubernetes' own reconciler copies of the selected pods whose IPs are those on the network.
// Every replica watches; the leader writes, and only after its caches have synced. While no operator
// runs, the slices go stale but keep working.
package endpoints

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	coreinformers "k8s.io/client-go/informers/core/v1"
	discoveryinformers "k8s.io/client-go/informers/discovery/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/endpointslice"
	sliceutil "k8s.io/endpointslice/util"

	"github.com/weftnet/weft/api/v1alpha1"
	"github.com/weftnet/weft/internal/kube/service"
)

// ManagedBy is the managed-by label of the slices. deploy/services/policy.yaml limits the operator to it.
const ManagedBy = "endpoints.weftnet.github.io"

const (
	workers           = 5
	endpointsPerSlice = 100 // Kubernetes' default
)

// Config configures a Controller.
type Config struct {
	Conn    *rest.Config
	Elected <-chan struct{} // closed when this process becomes the leader
	Leases  bool            // AddressLeases exist and may be watched
	Log     *slog.Logger
}

// Controller is a manager.Runnable.
type Controller struct {
	cfg        Config
	client     kubernetes.Interface
	events     record.EventBroadcaster
	recorder   record.EventRecorder
	tracker    *sliceutil.EndpointSliceTracker
	reconciler *endpointslice.Reconciler
	queue      workqueue.TypedRateLimitingInterface[cache.ObjectName]
	warned     sync.Map // the last warning of each Service, by cache.ObjectName
	synced     atomic.Bool

	informers                            []cache.SharedIndexInformer
	services, pods, slices, nads, leases cache.Indexer
}

// New returns a Controller without contacting the server.
func New(cfg Config) (*Controller, error) {
	client, err := kubernetes.NewForConfig(cfg.Conn)
	if err != nil {
		return nil, fmt.Errorf("create client: %w", err)
	}
	custom, err := dynamic.NewForConfig(cfg.Conn)
	if err != nil {
		return nil, fmt.Errorf("create client: %w", err)
	}
	c := &Controller{
		cfg: cfg, client: client, events: record.NewBroadcaster(), tracker: sliceutil.NewEndpointSliceTracker(),
		queue: workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[cache.ObjectName](firstRetry, lastRetry)),
	}
	c.recorder = c.events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: "weft-operator"})
	own := func(o *metav1.ListOptions) { o.LabelSelector = discoveryv1.LabelManagedBy + "=" + ManagedBy }
	c.services = watch(c, coreinformers.NewServiceInformer(client, "", 0, serviceIndexes()), trimService, c.serviceChanged)
	c.pods = watch(c, coreinformers.NewPodInformer(client, "", 0, podIndexes()), trimPod, c.podChanged)
	c.slices = watch(c, discoveryinformers.NewFilteredEndpointSliceInformer(client, "", 0, sliceIndexes(), own), trimSlice, c.sliceChanged)
	c.nads = watch(c, dynamicinformer.NewFilteredDynamicInformer(custom, nadResource(), "", 0, nil, nil).Informer(), trimNAD, c.networkChanged)
	c.leases = cache.NewIndexer(cache.MetaNamespaceKeyFunc, leaseIndexes())
	if cfg.Leases {
		resource := v1alpha1.GroupVersion().WithResource(v1alpha1.LeaseResource)
		c.leases = watch(c, dynamicinformer.NewFilteredDynamicInformer(custom, resource, "", 0, leaseIndexes(), nil).Informer(), trimLease, c.leaseChanged)
	}
	// A Service is retried while one of its pods' nodes is missing.
	nodes := watch(c, coreinformers.NewNodeInformer(client, 0, nil), trimNode, func(_, _ *corev1.Node) {})
	c.reconciler = endpointslice.NewReconciler(client, corelisters.NewNodeLister(nodes), endpointsPerSlice, c.tracker, nil, c.recorder, ManagedBy,
		endpointslice.WithPreferSameTrafficDistributionEnabled(true))
	return c, nil
}

// watch caches what trim returns. changed gets nil for the side on which the object does not exist.
func watch[From, T any](c *Controller, informer cache.SharedIndexInformer, trim func(*From) *T, changed func(old, now *T)) cache.Indexer {
	// Both calls fail only after the informer has started.
	_ = informer.SetTransform(func(object any) (any, error) {
		if whole, ok := object.(*From); ok {
			return trim(whole), nil
		}
		return object, nil
	})
	typed := func(object any) *T {
		if last, ok := object.(cache.DeletedFinalStateUnknown); ok {
			object = last.Obj
		}
		t, _ := object.(*T)
		return t
	}
	_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(now any) { changed(nil, typed(now)) },
		UpdateFunc: func(old, now any) { changed(typed(old), typed(now)) },
		DeleteFunc: func(old any) { changed(typed(old), nil) },
	})
	c.informers = append(c.informers, informer)
	return informer.GetIndexer()
}

func (c *Controller) serviceChanged(old, now *corev1.Service) {
	for _, s := range []*corev1.Service{old, now} {
		if s != nil && service.Annotated(s) {
			c.queue.Add(cache.MetaObjectToName(s))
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
		for _, s := range indexed[corev1.Service](c.services, cache.NamespaceIndex, pod.Namespace) {
			if binding, err := service.Parse(s); err == nil && binding.Selector.Matches(labels.Set(pod.Labels)) {
				c.queue.Add(cache.MetaObjectToName(s))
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

func (c *Controller) networkChanged(old, now *network) {
	for _, n := range []*network{old, now} {
		if n != nil {
			for _, s := range indexed[corev1.Service](c.services, byNetwork, n.Namespace+"/"+n.Name) {
				c.queue.Add(cache.MetaObjectToName(s))
			}
		}
	}
}

func (c *Controller) leaseChanged(old, now *v1alpha1.AddressLease) {
	for _, l := range []*v1alpha1.AddressLease{old, now} {
		if l != nil {
			for _, h := range l.Spec.Holders {
				c.podChanged(nil, cached[corev1.Pod](c.pods, h.Pod.String()))
			}
		}
	}
}

// NeedLeaderElection returns false, because standbys watch the cluster too.
func (c *Controller) NeedLeaderElection() bool { return false }

// SyncError returns why the caches are not synced, or nil.
func (c *Controller) SyncError() error {
	if !c.synced.Load() {
		return errors.New("waiting for the initial list of Services, pods and networks; check the ClusterRole weft-operator-services")
	}
	return nil
}

// Start runs the controller until ctx ends.
func (c *Controller) Start(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	defer c.queue.ShutDown()
	defer c.events.Shutdown()
	c.events.StartRecordingToSink(&typedcorev1.EventSinkImpl{Interface: c.client.CoreV1().Events("")})
	var synced []cache.InformerSynced
	for _, informer := range c.informers {
		running.Go(func() { informer.RunWithContext(ctx) })
		synced = append(synced, informer.HasSynced)
	}
	if !cache.WaitForCacheSync(ctx.Done(), synced...) {
		return nil
	}
	c.synced.Store(true)
	select {
	case <-ctx.Done():
	case <-c.cfg.Elected:
		for range workers {
			running.Go(func() { c.work(ctx) })
		}
	}
	<-ctx.Done()
	return nil
}
