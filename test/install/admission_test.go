// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestClaimPolicyFollowsItsValues(t *testing.T) {
	for _, kind := range []string{"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"} {
		key := kind + " <nil>/weft-agent-resourceclaims"
		for _, driver := range []bool{true, false} {
			if got := rendered(t, defaultCluster, set{"networkDriver.enabled": driver})[key] != nil; got != driver {
				t.Errorf("networkDriver.enabled=%t: %s is rendered: %t", driver, key, got)
			}
		}
	}
	for key := range rendered(t, defaultCluster, set{"networkDriver.enabled": true, "admissionPolicy.enabled": false}) {
		if strings.HasPrefix(key, "ValidatingAdmissionPolicy") {
			t.Errorf("%s is rendered with admissionPolicy.enabled=false", key)
		}
	}
}

// Without its policy, the role would let an agent delete any pod.
func TestAgentMayDeletePodsOnlyUnderItsPolicy(t *testing.T) {
	for name, c := range map[string]struct {
		values   set
		replaces bool
	}{
		"by default":       {nil, true},
		"turned off":       {set{"replacePods.enabled": false}, false},
		"without policies": {set{"admissionPolicy.enabled": false}, false},
		"without CNI":      {set{"agent.config.cni.enabled": false, "networkDriver.enabled": true}, false},
	} {
		t.Run(name, func(t *testing.T) {
			all := rendered(t, defaultCluster, c.values)

			for _, kind := range []string{"ClusterRole", "ClusterRoleBinding", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"} {
				assert.Equal(t, c.replaces, all[kind+" <nil>/weft-replace-pods"] != nil, "whether the %s is rendered", kind)
			}
			env := at(t, all[agentKey], "spec", "template", "spec", "containers", "agent", "env")
			off := object{"name": "WEFT_REPLACE_PODS", "value": "false"}
			if c.replaces {
				assert.NotContains(t, env, off)
			} else {
				assert.Contains(t, env, off)
			}
		})
	}
}

// The API server ignores a binding whose policy does not exist.
func TestBindingsFollowRenamedPolicies(t *testing.T) {
	all := kustomizedWithAffixes(t, "prod-", "-v1", "", "operator", "component:services", "component:network-status/strip")

	require.Contains(t, all, "MutatingAdmissionPolicyBinding <nil>/prod-weft-network-status-strip-v1")
	for key, binding := range all {
		if kind, _, isBinding := strings.Cut(key, "AdmissionPolicyBinding "); isBinding {
			policy := fmt.Sprintf("%sAdmissionPolicy <nil>/%s", kind, at(t, binding, "spec", "policyName"))
			assert.NotNil(t, all[policy], "%s names the %s", key, policy)
		}
	}
}
