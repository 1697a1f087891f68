// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package policy_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/policy"
	"github.com/weftnet/weft/internal/rule"
)

func TestRuleWithTooManyPortsIsNamed(t *testing.T) {
	const limit, selector = policy.MaxPorts, "from: [{podSelector: {}}], "
	ports := func(n int) string { return "ports: [" + strings.Repeat("{port: 80},", n) + "]" }

	for name, c := range map[string]struct{ spec, field string }{
		"at the limit":                {"ingress: [{" + ports(limit) + "}]", ""},
		"past the limit":              {"ingress: [{" + ports(limit+1) + "}, {}]", "spec.ingress[0].ports"},
		"egress":                      {"egress: [{" + ports(limit+1) + "}]", "spec.egress[0].ports"},
		"with a selector":             {"ingress: [{" + selector + ports(limit+1) + "}]", "spec.ingress[0].ports"},
		"two rules together":          {"ingress: [{" + ports(limit-1) + "}, {" + ports(2) + "}]", "spec.ingress[1].ports"},
		"a rule for all ports":        {"ingress: [{" + ports(limit) + "}, {}]", "spec.ingress[1].ports"},
		"each direction has its room": {"ingress: [{" + ports(limit) + "}], egress: [{" + ports(limit) + "}]", ""},
		"a selector may match no pod": {"ingress: [{" + selector + ports(limit) + "}, {" + ports(1) + "}]", ""},
		"a name may match no port":    {"ingress: [{" + ports(limit) + "}, {ports: [{port: api}]}]", ""},
		"a range counts once":         {"ingress: [{ports: [{port: 1, endPort: 5000}]}]", ""},
	} {
		t.Run(name, func(t *testing.T) {
			found := parse(t, "lan", c.spec).Findings

			if c.field == "" {
				assert.Empty(t, found)
			} else if assert.Len(t, found, 1) {
				assert.Equal(t, rule.InvalidPolicy, found[0].Rule)
				assert.Equal(t, c.field, found[0].Field)
			}
		})
	}
}
