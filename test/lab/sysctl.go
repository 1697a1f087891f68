// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"fmt"
	"os/exec"
)

// LinkSysctls is a script that gives the current and future links of a network namespace systemd's defaults.
// Like systemd, it leaves "all" to the kernel's defaults, so that a link can have a lower value. Add only
// settings that are per namespace.
const LinkSysctls = `
for conf in /proc/sys/net/ipv4/conf/*; do
	echo 2 >$conf/rp_filter
	echo 0 >$conf/accept_source_route
	echo 1 >$conf/promote_secondaries
done
echo 0 >/proc/sys/net/ipv4/conf/all/rp_filter
echo 0 >/proc/sys/net/ipv4/conf/all/promote_secondaries
`

// nodeSysctls has all of systemd's network settings except default_qdisc, which is kernel-wide.
const nodeSysctls = LinkSysctls + "echo 0 2147483647 >/proc/sys/net/ipv4/ping_group_range\n"

// setSysctls applies nodeSysctls to a node that is not a VM.
func (n *Node) setSysctls(ctx context.Context) error {
	if err := runOnNetwork(n.box, exec.CommandContext(ctx, "sh", "-ec", nodeSysctls)); err != nil {
		return fmt.Errorf("set sysctls: %w", err)
	}
	return nil
}
