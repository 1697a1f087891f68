// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipamnet

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/api/v2alpha1"
)

func TestClaimGetsTheRangeOfItsNode(t *testing.T) {
	const network = `{"ipam":{"type":"weft-ipam","routes":[{"dst":"10.0.0.0/8"}],"ranges":[[
{"nodes":{"zone":"a"},"use":{"subnet":"10.1.0.0/24"}},{"nodes":{"zone":"b"},"use":{"subnet":"10.2.0.0/24"}}]]}}`
	zone := func(name string) func() (map[string]string, error) {
		return func() (map[string]string, error) { return map[string]string{"zone": name}, nil }
	}
	if r, err := RequestOn(zone("b"), "ns/lan", network, v2alpha1.DeviceConfig{}); err != nil || r.Ranges[0].Gateway.String() != "10.2.0.1" {
		t.Errorf("got %+v, %v; want the range and gateway of zone b", r, err)
	}
	if _, err := RequestOn(zone("c"), "ns/lan", network, v2alpha1.DeviceConfig{}); err == nil || !strings.Contains(err.Error(), "zone=c") {
		t.Errorf("got %v, want an error that names the node's label", err)
	}
	if _, err := Request("ns/lan", network, v2alpha1.DeviceConfig{}); err != nil {
		t.Errorf("without a node: %v", err)
	}
}
