// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/policy"
	"github.com/weftnet/weft/internal/rule"
)

func TestPolicyRuleWithTooManyPortsIsAFault(t *testing.T) {
	got := findings(t, nadDoc("lan", `"type":"macvlan","master":"eth1"`)+`
---
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: db, annotations: {k8s.v1.cni.cncf.io/policy-for: lan}}
spec:
  ingress: [{ports: [`+strings.Repeat("{port: 80},", policy.MaxPorts+1)+`]}]
`)

	require.Len(t, got, 1)
	assert.Equal(t, rule.Fault, got[0].Severity)
	assert.Contains(t, got[0].String(), "spec.ingress[0].ports: bring the ingress rules to 1001 ports, more than 1000")
}
