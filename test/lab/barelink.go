// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"fmt"
)

// LinkToAPI lets the node reach the API server at InsideURL over a veth pair. That path avoids the
// delay of the proxy in the calling process, and SetAPIReachable does not affect it.
func (n *BareNode) LinkToAPI(ctx context.Context) error {
	outer := managementLink + "-" + n.Name
	if err := ip(ctx, n.cp.box,
		fmt.Sprintf("link add %s up type veth peer name %s netns %d", outer, managementLink, n.PID()),
		fmt.Sprintf("route add %s dev %s src %s", n.Address, outer, managementIP)); err != nil {
		return err
	}
	return ip(ctx, n.box, fmt.Sprintf("address add %s/24 dev %s", n.Address, managementLink), "link set "+managementLink+" up")
}
