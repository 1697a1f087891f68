// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/kube/rest"
)

// CheckRequestedAddresses reports the pods that run without an address that they request, as under Multus. weft-cni
// refuses their replacements. invalid has the objects in which lint has found a fault; the pods that fail here are added.
func (r *Report) CheckRequestedAddresses(pods []rest.Object, invalid map[string]bool) {
	const remedy = "remove ips from the pod template, or give the network an ipam that accepts requests; " +
		"if you have only edited the annotation or the network, recreate the pod"
	count := 0
	for _, pod := range pods {
		object := validate.PodObject(pod.Meta.Namespace, pod.Meta.Name)
		request, certain := ignoredRequest(pod)
		if request == nil || invalid[object] {
			continue
		}
		if certain {
			invalid[object] = true
		}

		if count++; count <= MaxPerRule {
			r.AddAt(faultIf(certain), checks.Pods, object, request.Field+".ips",
				"requests "+output.Some(request.IPs)+", which its network-status lacks; Weft starts no pod whose link lacks a requested address", remedy)
		}
	}
	if more := count - MaxPerRule; more > 0 {
		r.Info(checks.Pods, "%d more pods run without an address that they request", more)
	}
}

// ignoredRequest returns a request of an attached network whose addresses the pod lacks, or nil. That is certain if the
// network has reported other addresses. Otherwise its plugins may only have printed none.
func ignoredRequest(pod rest.Object) (_ *validate.Request, certain bool) {
	entries, _ := netstatus.Parse(pod.Meta.Annotations) // get pods reports a malformed one
	for _, request := range validate.Requests(&plan.Pod{Namespace: pod.Meta.Namespace, Annotations: pod.Meta.Annotations}, "") {
		var reported []string
		hasLink := false
		for _, e := range entries {
			if e.Name == request.Network.Namespace+"/"+request.Network.Name {
				reported = append(reported, e.IPs...)
				hasLink = hasLink || e.DeviceInfo == nil // a device for DPDK has none
			}
		}

		lacks := func(requested string) bool {
			address, _, _ := strings.Cut(requested, "/")
			return !slices.ContainsFunc(reported, func(ip string) bool { return net.ParseIP(ip).Equal(net.ParseIP(address)) })
		}
		if hasLink && slices.ContainsFunc(request.IPs, lacks) {
			return &request, len(reported) > 0
		}
	}
	return nil, false
}
