// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/rule"
)

// claimListing says which requests of one of a pod's claims its containers list.
type claimListing struct {
	all      bool
	requests []string
}

// newClaimListing reads a pod spec. A VM's spec has no containers, and KubeVirt lists its claims.
func newClaimListing(spec *yaml.Node, name string) claimListing {
	containers := slices.Concat(listAt(spec, "containers"), listAt(spec, "initContainers"))
	l := claimListing{all: len(containers) == 0}
	for _, container := range containers {
		for _, listed := range listAt(container, "resources", "claims") {
			if textAt(listed, "name") != name {
				continue
			}
			if request := textAt(listed, "request"); request != "" {
				l.requests = append(l.requests, request)
			} else {
				l.all = true
			}
		}
	}
	return l
}

func (l claimListing) omits(request string) bool {
	return !l.all && !slices.Contains(l.requests, request)
}

// checkListedClaims warns about RDMA requests that no container lists. A pod gets a claim's links regardless,
// but device nodes go only to the containers that ask. rdmaRequests is keyed by the claims' object names.
func (w *World) checkListedClaims(rdmaRequests map[string][]string) (found []Finding) {
	for i := range w.Set.Pods {
		pod := validate.PodObject(w.Set.Pods[i].Namespace, w.Set.Pods[i].Name)
		for _, claim := range w.workloads[pod].claims {
			requests := rdmaRequests[claim.ref.object()]
			unlisted := slices.IndexFunc(requests, claim.listing.omits)
			if unlisted < 0 {
				continue
			}
			text := fmt.Sprintf("no container lists request %s of %s, so none gets its RDMA device nodes; "+
				"add {name: %s} to a container's resources.claims", requests[unlisted], claim.ref.object(), claim.name)
			found = append(found, w.locate(rule.UnlistedRDMAClaim.At(pod, "spec.resourceClaims", text)))
		}
	}
	return found
}
