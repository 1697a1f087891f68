// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"errors"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/kube/rest"
)

// ErrNoPlacement means that the operator's placement webhook is not installed.
var ErrNoPlacement = errors.New("placement is not enabled")

// PlacementSince returns when the placement webhook was installed. A namespace's users cannot read that.
func PlacementSince(ctx context.Context, api rest.Finder) (time.Time, error) {
	webhooks := rest.NewResource("MutatingWebhookConfiguration", "admissionregistration.k8s.io/v1", "mutatingwebhookconfigurations")
	found, err := rest.List[metav1.PartialObjectMetadata](ctx, api, rest.Query{Resource: webhooks, Fields: "metadata.name=weft-operator"})
	switch {
	case err != nil:
		return time.Time{}, err
	case len(found) == 0:
		return time.Time{}, ErrNoPlacement
	}
	return found[0].CreationTimestamp.Time, nil
}
