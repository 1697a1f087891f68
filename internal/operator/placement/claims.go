// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/weftnet/weft/internal/cni/devices"
	"github.com/weftnet/weft/internal/kube/rest"
)

const (
	claimableLifetime = time.Minute
	claimableTimeout  = 2 * time.Second // within the webhook's timeout
)

// claimableResources holds the resource names of the devices that DRA drivers offer to NADs.
type claimableResources struct {
	mu     sync.Mutex
	names  map[string]bool
	listed time.Time
}

// has reports whether a claim can provide a resource. If the list fails, it answers from what it has seen.
func (r *claimableResources) has(ctx context.Context, cfg Config, name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.listed) < claimableLifetime {
		return r.names[name]
	}
	ctx, cancel := context.WithTimeout(ctx, claimableTimeout)
	defer cancel()
	names := map[string]bool{}
	_, err := rest.Each(ctx, cfg.API, rest.Query{Resource: rest.ResourceSlices()}, func(slice devices.Slice) {
		for _, d := range slice.Spec.Devices {
			if value := d.Attributes[devices.ResourceNameAttribute].String; value != nil {
				names[*value] = true
			}
		}
	})
	if err != nil && rest.Code(err) != http.StatusNotFound { // Kubernetes before 1.34
		cfg.Log.WarnContext(ctx, "cannot list all ResourceSlices; a pod may get a device request although its claim provides the device", "error", err)
		maps.Copy(names, r.names)
	}
	r.names, r.listed = names, time.Now()
	return names[name]
}
