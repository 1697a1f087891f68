// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"net/netip"

	"github.com/weftnet/weft/internal/cni/validate"
	"github.com/weftnet/weft/internal/kube/service"
)

// Forwarding says to which addresses of a NAD without subnets a Service may forward.
type Forwarding struct {
	Subnets string       // service.SubnetsAnnotation
	Fixed   []netip.Addr // those that the NAD gives every pod
	Invalid bool         // spec.config cannot be parsed
}

func forwardingOf(annotations map[string]string, config string) Forwarding {
	return Forwarding{Subnets: annotations[service.SubnetsAnnotation], Fixed: validate.StaticAddresses(config), Invalid: validate.Outline(config).Problem != ""}
}
