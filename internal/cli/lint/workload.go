// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint

import (
	"cmp"
	"net/netip"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	dravalidate "github.com/weftnet/weft/internal/dra/validate"
	"github.com/weftnet/weft/internal/facts"
	"github.com/weftnet/weft/internal/yamltext"
)

// workload holds what planning does not read of a pod or workload.
type workload struct {
	replicas int  // distinguishes only none, one and several
	surges   bool // an update runs the old and the new pod at once
	stored   bool // a workload from a cluster, whose own pods may be in the input too
	vm       bool
	labels   map[string]string // of its pods, if they request networks
	claims   []podClaim
	ips      []netip.Addr // of a running pod

	namespace  string
	controller facts.Controller // of a pod

	manifest *manifests.Object // only of a VM that has claims
}

// podClaim is an entry of a pod's spec.resourceClaims.
type podClaim struct {
	name    string // of the entry
	ref     claimRef
	listing claimListing
}

// claimRef names a ResourceClaim or ResourceClaimTemplate.
type claimRef struct{ kind, namespace, name string }

func (r claimRef) object() string {
	return (&dravalidate.Claim{Kind: r.kind, Namespace: r.namespace, Name: r.name}).Object()
}

func newWorkload(o manifests.Object) workload {
	w := workload{
		replicas: replicasOf(o),
		surges:   surgesOnUpdate(o),
		stored:   o.Template != nil && child(o.Node, "metadata", "uid") != nil,
		vm:       strings.HasPrefix(o.Kind, "VirtualMachine"),
		claims:   podClaims(o),
		ips:      podIPs(o),

		namespace:  o.Ref.Namespace,
		controller: controllerOf(o),
	}

	meta := child(templateOf(o), "metadata")
	if child(meta, "annotations", plan.NetworksAnnotation) != nil {
		w.labels = stringMap(child(meta, "labels"))
	}
	if w.vm && len(w.claims) > 0 {
		w.manifest = &o
	}
	return w
}

// templateOf returns the template of a workload or VM. A pod or VMI is its own template.
func templateOf(o manifests.Object) *yaml.Node { return child(o.Node, o.Template...) }

func controllerOf(o manifests.Object) facts.Controller {
	for _, owner := range listAt(o.Node, "metadata", "ownerReferences") {
		if yamltext.IsTrue(child(owner, "controller")) {
			return facts.ControllerOf(textAt(owner, "kind"), textAt(owner, "name"), stringMap(child(o.Node, "metadata", "labels")))
		}
	}
	return facts.Controller{}
}

func replicasOf(o manifests.Object) int {
	terminating := textAt(o.Node, "metadata", "deletionTimestamp") != ""
	if terminating || facts.Finished(textAt(o.Node, "status", "phase")) {
		return 0
	}
	if o.Kind == "DaemonSet" {
		return 2 // several
	}

	count := cmp.Or(child(o.Node, "spec", "replicas"), child(o.Node, "spec", "parallelism"))
	if n, err := strconv.Atoi(scalar(count)); err == nil {
		return n
	}
	return 1
}

func surgesOnUpdate(o manifests.Object) bool {
	strategy := child(o.Node, "spec", "strategy")
	if o.Kind != "Deployment" || textAt(strategy, "type") == "Recreate" {
		return false
	}

	// Kubernetes rounds a percentage up, and its default is 25%.
	maxSurge := textAt(strategy, "rollingUpdate", "maxSurge")
	return maxSurge != "0" && maxSurge != "0%"
}

func podIPs(o manifests.Object) (ips []netip.Addr) {
	for _, entry := range listAt(o.Node, "status", "podIPs") {
		if ip, err := netip.ParseAddr(textAt(entry, "ip")); err == nil {
			ips = append(ips, ip)
		}
	}
	return ips
}

func podClaims(o manifests.Object) (claims []podClaim) {
	generated := map[string]string{} // the claims made from templates, by the entry's name
	for _, status := range listAt(o.Node, "status", "resourceClaimStatuses") {
		generated[textAt(status, "name")] = textAt(status, "resourceClaimName")
	}

	spec := child(templateOf(o), "spec")
	for _, entry := range listAt(spec, "resourceClaims") {
		name := textAt(entry, "name")
		ref := claimRef{
			kind:      dravalidate.KindClaim,
			namespace: o.Ref.Namespace,
			name:      cmp.Or(textAt(entry, "resourceClaimName"), generated[name]),
		}
		if ref.name == "" {
			ref.kind = dravalidate.KindTemplate
			ref.name = textAt(entry, "resourceClaimTemplateName")
		}
		claims = append(claims, podClaim{name: name, ref: ref, listing: newClaimListing(spec, name)})
	}
	return claims
}
