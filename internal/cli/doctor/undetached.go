// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"maps"
	"slices"

	"github.com/weftnet/weft/internal/cli/checks"
	"github.com/weftnet/weft/internal/cli/cluster"
	"github.com/weftnet/weft/internal/cli/explain"
	"github.com/weftnet/weft/internal/cli/output"
)

// checkUndetached warns about each network whose cleanup is stuck on a node. agent may be nil.
func (d *ClusterDoctor) checkUndetached(node string, agent *cluster.Agent) {
	if agent == nil || agent.Report == nil {
		return
	}
	for _, network := range slices.Sorted(maps.Keys(agent.Report.Undetached)) {
		pods := agent.Report.Undetached[network]
		if len(pods) == 0 {
			continue
		}
		text := "DEL of network " + network + " fails or hangs for " + output.Count(len(pods), "stopped pod") +
			", such as " + pods[0] + ", so addresses or devices stay in use"
		d.AddAt(ResultWarn, checks.Nodes, "node "+node, "", text, explain.RepairPlugin)
	}
}
