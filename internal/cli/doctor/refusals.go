// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/output"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/rest"
)

const allowWrite = "allow that write, or exempt Weft's service accounts from what refuses it: docs/install.md#hardened-clusters"

// checkRefusals quotes the API server's refusals of Weft's writes, and reports whether there are any.
func (d *ClusterDoctor) checkRefusals(ctx context.Context) bool {
	var found int
	warn := func(check checks.Name, object, text string) {
		found++
		if found <= MaxPerRule { // one policy usually affects all nodes
			d.AddAt(ResultWarn, check, object, "", text, allowWrite)
		}
	}

	for _, e := range d.recentRefusals(ctx) {
		check := checks.Nodes
		if e.InvolvedObject.Kind == "Deployment" {
			check = checks.Operator
		}
		warn(check, e.InvolvedObject.Kind+" "+e.Namespace+"/"+e.InvolvedObject.Name, "reported "+output.Age(time.Now(), lastSeen(&e))+" ago that "+e.Message)
	}
	for _, node := range d.nodes {
		for _, text := range d.agents[node.Name].LastReport().Refused {
			warn(checks.Nodes, "node "+node.Name, text)
		}
	}

	if found > MaxPerRule {
		d.Info(checks.Nodes, "%d more refusals are not shown; weft get nodes lists those of the agents", found-MaxPerRule)
	}
	return found > 0
}

// recentRefusals returns the events of the operator, and of the agents whose reports are refused. It ignores other
// namespaces, where tenants can write events.
func (d *ClusterDoctor) recentRefusals(ctx context.Context) (recent []corev1.Event) {
	const maxAge = rest.EventWindow + 5*time.Minute // the event is repeated at the first attempt in each window
	err := rest.Visit(ctx, d.api, rest.Query{Resource: rest.Events(), Fields: "reason=" + client.ReasonRefused}, func(e corev1.Event) {
		if time.Since(lastSeen(&e)) < maxAge && d.HasAgentIn(e.Namespace) {
			recent = append(recent, e)
		}
	})
	if err != nil && !cluster.NotServed(err) {
		d.Skip("whether the API server refuses Weft's writes: %v", err)
	}
	return recent
}
