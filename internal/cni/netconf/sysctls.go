// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"strings"
)

// SysctlNames returns the last parts of the names of the sysctls that the plugin is to set, as "accept_ra" for
// net.ipv6.conf.IFNAME.accept_ra. The tuning plugin also takes them from args.cni.
func (p Plugin) SysctlNames() (names []string) {
	type keys struct{ Sysctl map[string]string }
	var conf struct {
		keys
		Args struct{ CNI keys }
	}
	_ = json.Unmarshal(p.Conf, &conf) // the plugin refuses a wrong type

	for _, sysctls := range []keys{conf.keys, conf.Args.CNI} {
		for name := range sysctls.Sysctl {
			names = append(names, name[strings.LastIndexAny(name, "./")+1:])
		}
	}
	return names
}
