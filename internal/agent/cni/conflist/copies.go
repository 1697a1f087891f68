// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conflist

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// Antrea in policy-only mode, Istio with istioOwnedCNIConfig and Cilium with cni.chainingTarget copy
// the first file to their own and append a plugin there. A copy of Weft's conflist sorts after it, so
// the runtime would never run that plugin.

// IsCopy reports whether p, read from the given file, is another installer's copy with plugins of its
// own, as opposed to a file that Weft wrote.
func (p Published) IsCopy(path string) bool {
	return len(p.appended) > 0 && p.PrimaryConf != "" && !strings.Contains(filepath.Base(path), ownName)
}

// Appended returns the types of the plugins that others added after weft-cni.
func (p Published) Appended() []string {
	var types []string
	for _, plugin := range p.appended {
		types = append(types, plugin.Text("type"))
	}
	return types
}

// AppendTo returns network, a conflist or a single plugin, as a conflist that ends with p's appended
// plugins. Without any, it returns network itself.
func (p Published) AppendTo(network []byte) []byte {
	o, err := netconf.ParseObject(withoutDuplicates(network, p.appended))
	if err != nil || len(p.appended) == 0 {
		return network
	}
	plugins := o.Objects("plugins")
	if len(plugins) == 0 && o.Text("type") != "" {
		plugins = []*netconf.Object{o}
		version := max(o.Text("cniVersion"), oldestChaining) // CNI versions sort as strings
		o, _ = netconf.ParseObject(fmt.Appendf(nil, `{"cniVersion":%s,"name":%s}`, netconf.String(version), netconf.String(o.Text("name"))))
	}
	o.Set("plugins", Array(append(plugins, p.appended...)))
	return o.Bytes()
}

// withCopiedPlugins returns the chosen primary, followed by the plugins of the copies that would take
// precedence over it without Weft.
func (p *Publisher) withCopiedPlugins(c Choice, s snapshot) []byte {
	before := p.copies
	primary := c.Primary
	p.copies = map[string]Published{}
	for _, f := range slices.Backward(s.others) {
		if name := filepath.Base(f.Path); name < p.opts.ConfName || name >= filepath.Base(c.Path) {
			continue
		}
		copied, err := Read(f.Data)
		if err != nil && !json.Valid(f.Data) {
			copied = before[f.Path] // its installer may be rewriting it
		}
		if !copied.IsCopy(f.Path) {
			continue
		}
		if !slices.Equal(copied.Appended(), before[f.Path].Appended()) {
			p.log.Info("adding the plugins from a copy of Weft's conflist to the primary network", "file", f.Path, "plugins", copied.Appended())
		}
		p.copies[f.Path] = copied
		primary = copied.AppendTo(primary)
	}
	return primary
}
