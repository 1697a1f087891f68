// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package placement makes the scheduler put pods only on nodes that have their networks.
//
// The leader copies the host links in each agent's report into labels of its Node. Every replica serves a
// mutating webhook, which adds affinity to those labels, node selectors and device requests to new pods.
// A label changes only on a report, so an agent's outage or upgrade does not affect scheduling.
package placement

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/internal/wake"
)

// Path is the webhook's URL path.
const Path = "/place"

// interval separates the comparisons of the cached reports and nodes.
const interval = 2 * time.Second

// Config configures a Controller.
type Config struct {
	Conn      *rest.Config
	Elected   <-chan struct{} // closed when this process becomes the leader
	Namespace string          // of the agents
	Log       *slog.Logger
}

// Controller is a manager.Runnable and an admission.Handler.
type Controller struct {
	cfg    Config
	client client.Client
	cache  cache.Cache
	synced atomic.Bool
}

func nadKind() schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: "k8s.cni.cncf.io", Version: "v1", Kind: "NetworkAttachmentDefinition"}
}

func metadataOf(kind schema.GroupVersionKind) *metav1.PartialObjectMetadata {
	object := &metav1.PartialObjectMetadata{}
	object.SetGroupVersionKind(kind)
	return object
}

// New returns a Controller without contacting the server.
func New(cfg Config) (*Controller, error) {
	mapper := meta.NewDefaultRESTMapper(nil)
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Node"), meta.RESTScopeRoot)
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Pod"), meta.RESTScopeNamespace)
	mapper.Add(corev1.SchemeGroupVersion.WithKind("PodList"), meta.RESTScopeNamespace) // a cache of one namespace looks it up
	nads := nadKind().GroupVersion().WithResource("network-attachment-definitions")
	mapper.AddSpecific(nadKind(), nads, nads, meta.RESTScopeNamespace)
	objects, err := cache.New(cfg.Conn, cache.Options{
		Scheme: scheme.Scheme, Mapper: mapper, DefaultTransform: trim, DefaultUnsafeDisableDeepCopy: new(true),
		ByObject: map[client.Object]cache.ByObject{&corev1.Pod{}: {
			Namespaces: map[string]cache.Config{cfg.Namespace: {}},
			Label:      labels.SelectorFromSet(labels.Set{"app.kubernetes.io/name": "weft", "app.kubernetes.io/component": "agent"}),
		}},
	})
	if err != nil {
		return nil, fmt.Errorf("create cache: %w", err)
	}
	live, err := client.New(cfg.Conn, client.Options{Mapper: mapper})
	if err != nil {
		return nil, fmt.Errorf("create API client: %w", err)
	}
	return &Controller{cfg: cfg, client: live, cache: objects}, nil
}

// trim drops the fields that are not needed.
func trim(object any) (any, error) {
	switch o := object.(type) {
	case *corev1.Pod:
		o.ManagedFields, o.Status = nil, corev1.PodStatus{}
		o.Spec = corev1.PodSpec{NodeName: o.Spec.NodeName, ServiceAccountName: o.Spec.ServiceAccountName}
	case *metav1.PartialObjectMetadata:
		o.ManagedFields = nil
		delete(o.Annotations, corev1.LastAppliedConfigAnnotation)
	}
	return object, nil
}

// NeedLeaderElection returns false, because every replica serves the webhook.
func (c *Controller) NeedLeaderElection() bool { return false }

// SyncError returns why the caches are not synced, or nil.
func (c *Controller) SyncError() error {
	if !c.synced.Load() {
		return errors.New("waiting for the initial list of nodes, agents and networks; check the roles weft-operator-placement")
	}
	return nil
}

// Start runs the controller until ctx ends.
func (c *Controller) Start(ctx context.Context) error {
	for _, kind := range []client.Object{&corev1.Pod{}, metadataOf(corev1.SchemeGroupVersion.WithKind("Node")), metadataOf(nadKind())} {
		if _, err := c.cache.GetInformer(ctx, kind, cache.BlockUntilSynced(false)); err != nil {
			return fmt.Errorf("start watches: %w", err)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.cache.Start(ctx) })
	c.synced.Store(c.cache.WaitForCacheSync(ctx))
	select {
	case <-ctx.Done():
	case <-c.cfg.Elected:
	}
	for ok := ctx.Err() == nil; ok; ok = wake.Pause(ctx, interval) {
		if err := c.labelNodes(ctx); err != nil && ctx.Err() == nil {
			c.cfg.Log.WarnContext(ctx, "cannot label all nodes with their host links; retrying", "error", err)
		}
	}
	return g.Wait()
}

// labelNodes follows the report of each node's newest agent.
func (c *Controller) labelNodes(ctx context.Context) (last error) {
	var pods corev1.PodList
	if err := c.cache.List(ctx, &pods); err != nil {
		return err
	}
	agents := map[string]*corev1.Pod{}
	for i := range pods.Items {
		pod := &pods.Items[i]
		if other := agents[pod.Spec.NodeName]; pod.Spec.ServiceAccountName == "weft-agent" && (other == nil || other.CreationTimestamp.Before(&pod.CreationTimestamp)) {
			agents[pod.Spec.NodeName] = pod
		}
	}
	for name, pod := range agents {
		node, report := metadataOf(corev1.SchemeGroupVersion.WithKind("Node")), nodereport.Parse(pod.Annotations)
		if report == nil || report.HostLinks == nil || c.cache.Get(ctx, client.ObjectKey{Name: name}, node) != nil {
			continue
		}
		if changes := labelChanges(node.Labels, report.HostLinks); len(changes) > 0 {
			patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"labels": changes}}) // cannot fail for strings
			if err := c.client.Patch(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}, client.RawPatch(types.MergePatchType, patch)); err != nil {
				last = fmt.Errorf("label node %s: %w", name, err)
			}
		}
	}
	return last
}

// labelChanges returns the labels of a merge patch, in which nil removes one.
func labelChanges(have, hostLinks map[string]string) map[string]*string {
	changes := map[string]*string{}
	for key := range have {
		if strings.HasPrefix(key, hostlink.LabelPrefix) {
			changes[key] = nil
		}
	}
	for network := range hostLinks {
		namespace, name, _ := strings.Cut(network, "/")
		key := hostlink.Label(namespace, name)
		if _, ok := have[key]; ok {
			delete(changes, key)
		} else {
			changes[key] = new("true")
		}
	}
	return changes
}

// Handle answers the admission request for a new pod. It never denies one.
func (c *Controller) Handle(ctx context.Context, req admission.Request) admission.Response {
	var pod corev1.Pod
	if err := json.Unmarshal(req.Object.Raw, &pod); err != nil {
		return admission.Errored(http.StatusBadRequest, err)
	}
	if _, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]; mirror || pod.Spec.HostNetwork {
		return admission.Allowed("")
	}
	var nads []metav1.ObjectMeta
	var warnings []string
	for _, r := range validate.Requests(&plan.Pod{Namespace: req.Namespace, Annotations: pod.Annotations}, metav1.NamespaceSystem) {
		nad, key := metadataOf(nadKind()), client.ObjectKey(r.Network)
		err := c.cache.Get(ctx, key, nad)
		if apierrors.IsNotFound(err) { // it may have been created just before the pod
			err = c.client.Get(ctx, key, nad)
		}
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("the pod may be scheduled on a node without network %s: %v", key, err))
			continue
		}
		nads = append(nads, nad.ObjectMeta)
	}
	// The patch is between two encodings of this version's type, so it keeps the fields of newer versions.
	before, _ := json.Marshal(&pod)
	warnings = append(warnings, place(&pod, nads)...)
	after, _ := json.Marshal(&pod)
	return admission.PatchResponseFromRaw(before, after).WithWarnings(warnings...)
}
