// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package informers

import (
	"encoding/json"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestNetAdminCoversEveryKindOfContainer(t *testing.T) {
	for context, want := range map[string]bool{
		`null`:                 false,
		`{"privileged":false}`: false,
		`{"privileged":true}`:  true,
		`{"capabilities":{"add":["NET_RAW"],"drop":["NET_ADMIN"]}}`: false,
		`{"capabilities":{"add":["NET_RAW","NET_ADMIN"]}}`:          true,
		`{"capabilities":{"add":["cap_net_admin"]}}`:                true,
		`{"capabilities":{"add":["ALL"]}}`:                          true,
	} {
		for _, list := range []string{"containers", "initContainers", "ephemeralContainers"} {
			var pod corev1.Pod
			if err := json.Unmarshal([]byte(`{"spec":{"`+list+`":[{},{"securityContext":`+context+`}]}}`), &pod); err != nil {
				t.Fatal(err)
			}
			if got := trimPod(&pod).NetAdmin; got != want {
				t.Errorf("%s with securityContext %s: NetAdmin is %t, want %t", list, context, got, want)
			}
		}
	}
}
