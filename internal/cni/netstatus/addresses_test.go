// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netstatus_test

import (
	"fmt"
	"testing"

	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/plan"
)

func TestAddressesAreThoseOnNADs(t *testing.T) {
	for status, want := range map[string]string{
		`[{"name":"pods","ips":["10.9.0.1"]},{"name":"x/lan","ips":["::ffff:10.0.0.1","x","fe80::1%a"]}]`: "[{x/lan 10.0.0.1}]",
		`[{"name":"x/lan","ips":["10.0.0.1"]}`: "[]",
	} {
		if got := fmt.Sprint(netstatus.Addresses(map[string]string{plan.StatusAnnotation: status})); got != want {
			t.Errorf("%s: got %s, want %s", status, got, want)
		}
	}
}
