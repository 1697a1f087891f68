// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	v1 "kubevirt.io/api/core/v1"

	"github.com/weftnet/weft/api/v1alpha1"
)

const (
	resource = "virtualmachineinstances"
	// retry is the delay before a watch is restarted.
	retry          = 5 * time.Second
	requestTimeout = 15 * time.Second
)

// informer caches this node's objects of a resource whose CRD may come and go.
type informer struct {
	client             rest.Interface
	resource, selector string
	object, emptyList  runtime.Object
	store              atomic.Pointer[cache.Store] // nil while the CRD is missing
}

func newInformers(conn *rest.Config, node string) (vmis, reports *informer, err error) {
	scheme := runtime.NewScheme()
	err = errors.Join(v1.AddToScheme(scheme), v1alpha1.AddToScheme(scheme))
	client := func(gv schema.GroupVersion) rest.Interface {
		metav1.AddToGroupVersion(scheme, gv)
		cfg := rest.CopyConfig(conn)
		cfg.GroupVersion, cfg.APIPath = &gv, "/apis"
		cfg.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
		cfg.ContentType, cfg.AcceptContentTypes = runtime.ContentTypeJSON, runtime.ContentTypeJSON
		c, clientErr := rest.RESTClientFor(cfg)
		err = errors.Join(err, clientErr)
		return c
	}
	vmis = &informer{
		client: client(v1.GroupVersion), resource: resource, selector: v1.NodeNameLabel + "=" + node,
		object: &v1.VirtualMachineInstance{}, emptyList: &v1.VirtualMachineInstanceList{},
	}
	reports = &informer{
		client: client(v1alpha1.GroupVersion()), resource: v1alpha1.ReportResource, selector: v1alpha1.NodeLabel + "=" + node,
		object: &v1alpha1.VMINetworkReport{}, emptyList: &v1alpha1.VMINetworkReportList{},
	}
	return vmis, reports, err
}

// watchResource runs i whenever its CRD is installed, and queues the key of every changed object.
func (r *Reporter) watchResource(ctx context.Context, i *informer) {
	for ctx.Err() == nil {
		pause := 6 * r.rewatchDelay // the CRD may be missing for good
		switch err := i.request(metav1.ListOptions{Limit: 1}).Timeout(requestTimeout).Do(ctx).Error(); {
		case err == nil:
			i.run(ctx, r.queue.Add)
			pause = r.rewatchDelay
		case !apierrors.IsNotFound(err):
			r.log(ctx, "list "+i.resource, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause + rand.N(pause)):
		}
	}
}

func (i *informer) request(o metav1.ListOptions) *rest.Request {
	o.LabelSelector = i.selector
	return i.client.Get().Resource(i.resource).VersionedParams(&o, metav1.ParameterCodec)
}

// run fills the store until ctx ends or the CRD is removed. All objects then count as deleted.
func (i *informer) run(ctx context.Context, enqueue func(key string)) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	changed := func(obj any) {
		if key, err := cache.DeletionHandlingMetaNamespaceKeyFunc(obj); err == nil {
			enqueue(key)
		}
	}
	lw := &cache.ListWatch{
		ListWithContextFunc: func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
			list := i.emptyList.DeepCopyObject()
			err := i.request(o).Do(ctx).Into(list)
			if apierrors.IsNotFound(err) {
				stop()
			}
			return list, err
		},
		WatchFuncWithContext: func(ctx context.Context, o metav1.ListOptions) (watch.Interface, error) {
			o.Watch = true
			return i.request(o).Watch(ctx)
		},
	}
	store, controller := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: lw, ObjectType: i.object, Transform: trim,
		Handler: cache.ResourceEventHandlerFuncs{AddFunc: changed, UpdateFunc: func(_, obj any) { changed(obj) }, DeleteFunc: changed},
	})
	i.store.Store(&store)
	controller.RunWithContext(ctx)
	i.store.Store(nil)
	for _, key := range store.ListKeys() {
		enqueue(key)
	}
}

// get returns the cached object, or nil.
func (i *informer) get(key string) any {
	store := i.store.Load()
	if store == nil {
		return nil
	}
	obj, _, _ := (*store).GetByKey(key) // an in-memory store cannot fail
	return obj
}

// trim drops unused fields, because a node may have hundreds of large VMIs.
func trim(obj any) (any, error) {
	if report, ok := obj.(*v1alpha1.VMINetworkReport); ok {
		report.ManagedFields = nil
	}
	vmi, ok := obj.(*v1.VirtualMachineInstance)
	if !ok {
		return obj, nil
	}
	kept := &v1.VirtualMachineInstance{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: vmi.Namespace, Name: vmi.Name, UID: vmi.UID, ResourceVersion: vmi.ResourceVersion,
			DeletionTimestamp: vmi.DeletionTimestamp,
		},
	}
	kept.Spec.Networks = vmi.Spec.Networks
	kept.Spec.Domain.Devices.Interfaces = vmi.Spec.Domain.Devices.Interfaces
	kept.Status.Interfaces = vmi.Status.Interfaces
	kept.Status.Phase = vmi.Status.Phase
	kept.Status.FSFreezeStatus = vmi.Status.FSFreezeStatus
	kept.Status.ActivePods = vmi.Status.ActivePods
	if m := vmi.Status.MigrationState; m != nil {
		kept.Status.MigrationState = &v1.VirtualMachineInstanceMigrationState{
			Completed: m.Completed, Failed: m.Failed, StartTimestamp: m.StartTimestamp, EndTimestamp: m.EndTimestamp,
		}
	}
	return kept, nil
}
