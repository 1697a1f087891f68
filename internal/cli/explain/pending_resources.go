// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/kube/rest"
)

// insufficient matches the scheduler's reason for a node that lacks an extended resource. Only such a resource has a
// domain, unlike cpu or hugepages-1Gi.
var insufficient = regexp.MustCompile(`Insufficient ([a-z0-9.-]+/[\w.-]*[A-Za-z0-9])`)

// resourceRemedies returns a remedy for each extended resource that the scheduler's message calls insufficient.
// A device plugin usually provides such a resource, so the network driver's commands do not show it.
func (ex *examination) resourceRemedies(ctx context.Context, message string) (remedies []string) {
	matches := insufficient.FindAllStringSubmatch(message, -1)
	if len(matches) == 0 {
		return nil
	}

	nodes, err := cluster.Nodes(ctx, ex.api, rest.Query{})
	if err != nil {
		ex.skip("which nodes offer the pod's resources", err)
	}
	offering := offeredResources(nodes)

	for _, m := range matches {
		switch resource := m[1]; {
		case err != nil:
			remedies = append(remedies, "ask a cluster administrator whether kubectl describe node lists "+resource+" as allocatable; "+
				"if so, other pods have the devices; otherwise "+checkDevicePlugin)
		case len(offering[resource]) > 0:
			remedies = append(remedies, resource+" is offered on "+output.Some(offering[resource])+"; "+
				"kubectl describe node shows how many devices a node has and how many are in use; "+
				"delete a pod that has one, request fewer, or add devices and restart the device plugin")
		default:
			remedies = append(remedies, "no node offers "+resource+otherResources(offering)+"; "+checkDevicePlugin)
		}
	}
	return remedies
}

// checkDevicePlugin is the remedy for an extended resource that no node offers.
const checkDevicePlugin = "check the resource's name in the pod and in the NAD's annotation resourceName, " +
	"and that the resource's device plugin runs and its selectors match the devices; " +
	"the SR-IOV device plugin looks for VFs only when it starts, so restart it after you create them"

// offeredResources maps each extended resource to the nodes on which some of it is allocatable.
func offeredResources(nodes []corev1.Node) map[string][]string {
	offering := map[string][]string{}
	for _, node := range nodes {
		for name, quantity := range node.Status.Allocatable {
			if strings.Contains(string(name), "/") && !quantity.IsZero() {
				offering[string(name)] = append(offering[string(name)], node.Name)
			}
		}
	}
	return offering
}

// otherResources lists the resources that the nodes do offer, which shows a misspelt name. It returns "" for none.
func otherResources(offering map[string][]string) string {
	if len(offering) == 0 {
		return ""
	}
	return " (the nodes offer " + output.Some(slices.Sorted(maps.Keys(offering))) + ")"
}
