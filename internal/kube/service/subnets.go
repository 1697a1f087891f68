// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"net/netip"
	"strings"
)

// SubnetsAnnotation on a NAD lists CIDRs, separated by commas, to which any Service may forward although the
// NAD's IPAM does not name them.
const SubnetsAnnotation = "weftnet.github.io/service-subnets"

// AdmitUnverified returns why a Service that is not headless may not publish an address that nothing verifies.
// subnets is the value of SubnetsAnnotation.
func AdmitUnverified(subnets string, addr netip.Addr) error {
	var invalid error
	for text := range strings.FieldsSeq(strings.ReplaceAll(subnets, ",", " ")) {
		subnet, err := netip.ParsePrefix(text)
		if err != nil {
			invalid = fmt.Errorf("the NAD's annotation %s: %.64q is not a CIDR such as 192.0.2.0/24", SubnetsAnnotation, text)
		} else if subnet.Contains(addr) {
			return nil
		}
	}
	if invalid != nil {
		return invalid
	}
	return fmt.Errorf("the NAD does not say which addresses belong to the network; use a headless Service, or have its subnet listed in the NAD's annotation %s",
		SubnetsAnnotation)
}
