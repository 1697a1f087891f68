// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package ipamnet

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/ipam"
)

func TestNextHopOfClaimIsNotAllocated(t *testing.T) {
	var device v2alpha1.DeviceConfig
	if err := json.Unmarshal([]byte(`{"routes":[{"destination":"10.9.0.0/16","gateway":"10.0.0.1"}]}`), &device); err != nil {
		t.Fatal(err)
	}
	r, err := Request("ns/lan", `{"ipam":{"type":"weft-ipam","range":"10.0.0.0/24"}}`, device)
	if want := "10.0.0.2-10.0.0.254"; err != nil || ipam.Set(r.Ranges[0].Usable).String() != want {
		t.Errorf("got %+v, %v; want %s", r, err, want)
	}
}

func TestRouteNeedsNextHopWithSeveralGateways(t *testing.T) {
	const network = `{"ipam":{"type":"weft-ipam","ranges":[[{"subnet":"10.0.0.0/24"},{"subnet":"10.0.1.0/24"}]],"routes":[{"dst":"10.9.0.0/16"`
	if _, err := Request("ns/lan", network+`}]}}`, v2alpha1.DeviceConfig{}); err == nil || !strings.Contains(err.Error(), "needs a gw") {
		t.Errorf("without gw: got %v, want an error", err)
	}
	if _, err := Request("ns/lan", network+`,"gw":"10.0.0.1"}]}}`, v2alpha1.DeviceConfig{}); err != nil {
		t.Errorf("with gw: %v", err)
	}
}
