// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"encoding/json"

	"github.com/weftnet/weft/internal/cni/netconf"
)

// MultusDir returns the directory of Multus' cache.
func (c *CNI) MultusDir() string {
	var dir string
	_ = json.Unmarshal(c.Conf["cniDir"], &dir) // it is absent or has been validated
	return cmp.Or(dir, netconf.DefaultCNIDir)
}

// Namespaces interprets the keys that decide which NADs a pod can have, as weft-cni does. The other
// fields of the result mean nothing.
func (c *CNI) Namespaces() (*netconf.Conf, error) {
	keys := map[string]json.RawMessage{
		"cniVersion": netconf.String("1.0.0"), "name": netconf.String("weft"), "type": netconf.String("weft-cni"), "clusterNetwork": netconf.String("unused"),
	}
	for _, key := range []string{"namespaceIsolation", "globalNamespaces", "multusNamespace", "defaultNetworks"} {
		if value, ok := c.Conf[key]; ok {
			keys[key] = value
		}
	}
	data, err := json.Marshal(keys)
	if err != nil {
		return nil, err
	}
	conf, _, err := netconf.Parse(data)
	return conf, err
}
