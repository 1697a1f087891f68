// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"reflect"
	"testing"
)

func TestWithdrawalReachesNodesOutsideTheCanary(t *testing.T) {
	for withdraw, want := range map[bool]object{
		false: {"kubernetes.io/os": "linux", "zone": "a", "weft": "on"},
		true:  {"kubernetes.io/os": "linux", "zone": "a"},
	} {
		all := rendered(t, defaultCluster, set{"uninstall.enabled": withdraw, "agent.nodeSelector": object{"zone": "a", "weft": "on"}})
		if got := at(t, all[agentKey], "spec", "template", "spec", "nodeSelector"); !reflect.DeepEqual(got, want) {
			t.Errorf("with uninstall.enabled=%t, the agents select %v, want %v", withdraw, got, want)
		}
	}
}
