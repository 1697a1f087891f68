// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/agent/debug"
	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/kube/rest"
)

// RepairPlugin is the remedy for a cleanup that is stuck.
const RepairPlugin = "check the network's plugins, and the servers that its IPAM plugin needs; " +
	"Weft continues in the background, and retries when other pods start or stop on the node"

// stuckCleanup returns the failure of a pod (namespace/name) that an agent reports as not detached, or nil. It looks
// at one node, or at all if node is empty.
func stuckCleanup(ctx context.Context, api rest.Finder, pod, node string) *Failure {
	agents, _ := cluster.Agents(ctx, api) // most users cannot read them
	for _, name := range slices.Sorted(maps.Keys(agents)) {
		report := agents[name].Report
		if report == nil || (node != "" && node != name) {
			continue
		}
		var networks []string
		for network, pods := range report.Undetached {
			if slices.Contains(pods, pod) {
				networks = append(networks, network)
			}
		}
		if len(networks) > 0 {
			slices.Sort(networks)
			return newFailure(cause.CleanupStuck, "node "+name+" has not detached the pod from "+strings.Join(networks, ", "))
		}
	}
	return nil
}

// checkCleanup looks for a stuck cleanup of a pod that has stopped, unless an event has explained it.
func (ex *examination) checkCleanup(ctx context.Context) {
	if ex.Failure == nil && ex.Node != "" {
		ex.Failure = stuckCleanup(ctx, ex.api, ex.Pod, ex.Node)
	}
}

// missingPodError adds a stuck cleanup to the error for a pod that is gone.
func missingPodError(ctx context.Context, api rest.Finder, pod string, err error) error {
	if f := stuckCleanup(ctx, api, pod, ""); f != nil {
		return fmt.Errorf("%w; %s; %s", err, f.Message, f.Remedy)
	}
	return err
}

// detaching returns the networks whose DEL has started and not succeeded.
func detaching(sandboxes []debug.Sandbox) (networks []string) {
	for _, s := range sandboxes {
		for _, a := range s.Attachments {
			if a.Phase == debug.PhaseUndoing && !slices.Contains(networks, a.Network) {
				networks = append(networks, a.Network)
			}
		}
	}
	return networks
}
