// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig

import (
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/operator/cache"
	"github.com/weftnet/weft/internal/wake"
)

// nodeKind is the API kind that represents nodes. The zero value is invalid.
type nodeKind int

const (
	coreNode nodeKind = iota + 1
	ciliumNode
)

func (k nodeKind) String() string { return k.gvk().GroupKind().String() }

func (k nodeKind) gvk() schema.GroupVersionKind {
	if k == ciliumNode {
		return cache.CiliumNodeKind
	}
	return cache.NodeKind
}

// waitForKind retries detectKind until it succeeds. It returns false if ctx ends.
func (c *Controller) waitForKind(ctx context.Context) (nodeKind, bool) {
	for {
		kind, err := c.detectKind(ctx)
		if err == nil {
			return kind, true
		}
		c.setSyncError(err)
		c.cfg.Log.WarnContext(ctx, "waiting for the API server and the network driver's CRDs", "error", err)
		if !wake.Pause(ctx, min(c.cfg.PollInterval, 5*time.Second)) {
			return 0, false
		}
	}
}

// detectKind checks that the CRDs are installed and returns the current node kind.
func (c *Controller) detectKind(ctx context.Context) (nodeKind, error) {
	for _, list := range []client.ObjectList{&v2alpha1.CiliumNetworkDriverNodeConfigList{}, &v2alpha1.CiliumNetworkDriverClusterConfigList{}} {
		if err := c.client.List(ctx, list, client.Limit(1)); err != nil {
			return 0, fmt.Errorf("list network driver configurations: %w", err)
		}
	}
	// A CRD without objects means that Cilium is being installed or removed, so use core Nodes.
	nodes := &metav1.PartialObjectMetadataList{}
	nodes.SetGroupVersionKind(ciliumNode.gvk())
	err := c.client.List(ctx, nodes, client.Limit(1))
	switch {
	case err == nil && len(nodes.Items) > 0:
		return ciliumNode, nil
	case err == nil, apierrors.IsNotFound(err), meta.IsNoMatchError(err):
		return coreNode, nil
	}
	return 0, fmt.Errorf("list CiliumNodes: %w", err)
}

// watchKind returns once two consecutive checks report a different node kind.
func (c *Controller) watchKind(ctx context.Context, is nodeKind) error {
	for other := 0; ; {
		if !wake.Pause(ctx, c.cfg.PollInterval) {
			return context.Cause(ctx)
		}
		kind, err := c.detectKind(ctx)
		switch {
		case err != nil: // inconclusive
		case kind == is:
			other = 0
		default:
			other++
			if other == 2 {
				return errKindChanged
			}
		}
	}
}
