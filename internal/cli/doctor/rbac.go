// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"strings"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/kube/rest"
)

// agentPermissions mirrors deploy/rbac.yaml.
func agentPermissions() []rest.Access {
	var all []rest.Access
	add := func(group, resource, subresource string, verbs ...string) {
		for _, verb := range verbs {
			all = append(all, rest.Access{Verb: verb, Group: group, Resource: resource, Subresource: subresource})
		}
	}
	add("", "pods", "", "get", "list", "watch")
	add("", "pods", "status", "patch")
	add("", "events", "", "create")
	add("k8s.cni.cncf.io", "network-attachment-definitions", "", "get", "list", "watch")
	add("networking.k8s.io", "servicecidrs", "", "list", "watch")
	add("resource.k8s.io", "resourceclaims", "", "get")
	add("resource.k8s.io", "resourceslices", "", "list")
	return all
}

func (d *NodeDoctor) checkPermissions(ctx context.Context) {
	if d.API == nil {
		d.Skip("the agent's RBAC permissions (needs --kubeconfig)")
		return
	}

	var user string
	var groups []string
	subject := "the kubeconfig's account"
	if namespace, name, ok := strings.Cut(d.ServiceAccount, "/"); ok {
		user = "system:serviceaccount:" + namespace + ":" + name
		subject = "service account " + d.ServiceAccount
		groups = []string{"system:serviceaccounts", "system:serviceaccounts:" + namespace, "system:authenticated"}
	}

	var missing []string
	all := agentPermissions()
	for _, a := range all {
		allowed, err := d.API.Allowed(ctx, a, user, groups...)
		if err != nil {
			d.Skip("the RBAC permissions of %s: %v", subject, err)
			return
		}
		if !allowed {
			missing = append(missing, a.String())
		}
	}

	if len(missing) > 0 {
		d.Add(ResultFault, checks.Rights, subject+" lacks RBAC permissions: "+strings.Join(missing, ", "),
			"apply deploy/rbac.yaml, or bind its ClusterRole to the account")
		return
	}
	d.OK(checks.Rights, "%s has all %d RBAC permissions that the agent needs", subject, len(all))
}
