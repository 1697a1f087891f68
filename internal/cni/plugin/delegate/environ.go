// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package delegate

import (
	"slices"
	"strings"
)

// defaultPath serves plugins that run other programs (iptables, nft, modprobe) when
// the runtime gave no PATH.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// baseEnv returns the runtime's environment without the CNI variables that each call sets.
// Plugins rely on the rest: MicroK8s, for example, passes CILIUM_SOCK this way.
func baseEnv(env []string) []string {
	kept := []string{"PATH=" + defaultPath} // os/exec uses the last of duplicate variables
	for _, kv := range env {
		switch name, _, _ := strings.Cut(kv, "="); name {
		case "CNI_COMMAND", "CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME", "CNI_ARGS", "CNI_PATH":
		default:
			if kv != "PATH=" {
				kept = append(kept, kv)
			}
		}
	}
	return kept
}

// environ returns the CNI variables for a command.
func (c *Call) environ(command string) []string {
	env := []string{"CNI_COMMAND=" + command, "CNI_PATH=" + c.Path}
	if command == cmdStatus || command == cmdGC {
		return env // these commands have no attachment
	}
	return slices.Concat(env, []string{
		"CNI_CONTAINERID=" + c.ContainerID, "CNI_NETNS=" + c.Netns, "CNI_IFNAME=" + c.IfName, "CNI_ARGS=" + c.Args,
	})
}
