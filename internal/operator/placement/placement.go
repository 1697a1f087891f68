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
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"

	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/kube/nodereport"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/wake"
)

// Path is the webhook's URL path.
const Path = "/place"

// interval separates the comparisons of the cached reports and nodes.
const interval = 2 * time.Second

// Config configures a Controller.
type Config struct {
	Cache     *cache.Cache
	Namespace string // of the agents
	Log       *slog.Logger
}

// Controller is a manager.Runnable for the leader, and an admission.Handler for every replica.
type Controller struct {
	*cache.Subscription

	cfg    Config
	client client.Client
	pods   cache.Store[corev1.Pod]
	nodes  cache.Store[cache.Node]
	nads   cache.Store[cache.NAD]
}

// New returns a Controller.
func New(cfg Config) *Controller {
	s := cfg.Cache.Subscribe("nodes, agents and networks; check the roles weft-operator-placement")
	return &Controller{
		Subscription: s, cfg: cfg, client: cfg.Cache.Live,
		pods: cfg.Cache.Pods.Watch(s, nil), nodes: cfg.Cache.Nodes.Watch(s, nil), nads: cfg.Cache.NADs.Watch(s, nil),
	}
}

// Start labels the nodes until ctx ends.
func (c *Controller) Start(ctx context.Context) error {
	for ok := c.Wait(ctx); ok; ok = wake.Pause(ctx, interval) {
		if err := c.labelNodes(ctx); err != nil && ctx.Err() == nil {
			c.cfg.Log.WarnContext(ctx, "cannot label all nodes with their host links; retrying", "error", err)
		}
	}
	return nil
}

// labelNodes follows the report of each node's newest agent.
func (c *Controller) labelNodes(ctx context.Context) (last error) {
	agents := map[string]*corev1.Pod{}
	for _, pod := range c.pods.In(c.cfg.Namespace) {
		if other := agents[pod.Spec.NodeName]; pod.Spec.ServiceAccountName == "weft-agent" && (other == nil || other.CreationTimestamp.Before(&pod.CreationTimestamp)) {
			agents[pod.Spec.NodeName] = pod
		}
	}
	for name, pod := range agents {
		node, report := c.nodes.Get(name), nodereport.Parse(pod.Annotations)
		if report == nil || report.HostLinks == nil || node == nil {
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
		key := client.ObjectKey(r.Network)
		if cached := c.nads.Get(key.String()); cached != nil {
			nads = append(nads, cached.ObjectMeta)
			continue
		}
		nad := cache.Metadata(cache.NADKind) // it may have been created just before the pod
		if err := c.client.Get(ctx, key, nad); err != nil {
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
