// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"encoding/json"
	"net/netip"

	"github.com/weftnet/weft/internal/cni/cnierr"
)

func setClusterRoutes(c *Conf, raw json.RawMessage) error {
	list, err := Strings(raw)
	if err != nil {
		return err
	}
	for i, text := range list {
		p, err := netip.ParsePrefix(text)
		if addr, notAddr := netip.ParseAddr(text); notAddr == nil && addr.Zone() == "" {
			p, err = netip.PrefixFrom(addr, addr.BitLen()), nil
		}
		switch {
		case err != nil || p.Addr().Is4In6():
			return ElementErrorf(i, "%s is not a CIDR such as 10.244.0.0/16, or an IP address", cnierr.Quote(text))
		case p.Bits() == 0:
			return ElementErrorf(i, "%s is the default route; list only the cluster's own ranges", cnierr.Quote(text))
		}
		c.ClusterRoutes = append(c.ClusterRoutes, p.Masked())
	}
	return nil
}
