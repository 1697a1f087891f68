// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate_test

import (
	"testing"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/validate"
)

func TestWhichNetworksAreNodeLocal(t *testing.T) {
	const hostLocal = `"ipam":{"type":"host-local","subnet":"10.0.0.0/24"}`
	for _, c := range []struct {
		keys, hostLink string
		want           bool
	}{
		{`"type":"bridge",` + hostLocal, "", true},
		{`"plugins":[{"type":"ptp",` + hostLocal + `},{"type":"tuning"}]`, "", true},
		{`"type":"bridge",` + hostLocal, "br-data", false},
		{`"type":"bridge","vlan":7,` + hostLocal, "", false},
		{`"type":"macvlan",` + hostLocal, "", false},
		{`"type":"bridge","name":"not-host-local","ipam":{"type":"static"}`, "", false},
	} {
		if got := validate.NodeLocal(plan.NAD{Config: "{" + c.keys + "}", HostLink: c.hostLink}); got != c.want {
			t.Errorf("%s with the host link %q: got %t, want %t", c.keys, c.hostLink, got, c.want)
		}
	}
}
