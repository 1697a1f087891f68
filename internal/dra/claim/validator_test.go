// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package claim

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/dra/validate"
)

// The validator serves lint, doctor, explain and the webhook; Prepare's error becomes the pod's event.
func TestValidatorObjectsToWhatPrepareRefuses(t *testing.T) {
	for _, test := range []struct {
		entries []string
		want    string // in both messages; empty if the claim is valid
	}{
		{[]string{`{"vlan":5}`}, ""},
		{[]string{`{"podIfName":"vf0"}`, `{"podIfName":""}`}, ""},
		{[]string{`{"vlan":5000}`}, "5000 is out of range"},
		{[]string{`{"vlna":5}`}, "unknown parameter"},
		{[]string{`{"mtu":1000}`, `{"ipv6Addr":"2001:db8::1/64"}`}, "must be at least 1280"},
		{[]string{`{"podIfName":"vf0"}`}, "podIfName"},
	} {
		allocated := newClaim("c1", "p1", nil, 0, 1)
		written := &validate.Claim{Kind: validate.KindClaim, Requests: []validate.Request{{Name: "net0"}, {Name: "net1"}}}
		for _, text := range test.entries {
			addConfig(allocated, fromClaim, driver, text)
			var e validate.Entry
			e.Opaque.Driver = driver
			e.Opaque.Parameters = []byte(text)
			written.Config = append(written.Config, e)
		}

		_, err := planOf(allocated, viewOf())
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: Prepare says %v, want %q", test.entries, err, test.want)
		}

		found := (&validate.Cluster{Drivers: []string{driver}}).Check(written)
		if (len(found) == 0) != (test.want == "") || len(found) > 0 && !strings.Contains(found[0].Text, test.want) {
			t.Errorf("%s: the validator says %+v, want %q", test.entries, found, test.want)
		}
	}
}
