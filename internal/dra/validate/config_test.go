// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate_test

import (
	"fmt"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/validate"
)

func TestRDMAPools(t *testing.T) {
	const on = "deviceManagerConfigs: {rdma: {enabled: true}}\n"
	for text, want := range map[string]string{
		on + "pools: [{name: a, shared: true, filter: {deviceManagers: [rdma]}}]":         "[]",
		on + "pools: [{name: a, shared: true, filter: {}}]":                               "spec.pools[0].shared",
		on + "pools: [{name: a, shared: true, filter: {deviceManagers: [rdma, sr-iov]}}]": "needs filter.deviceManagers: [rdma]",
		"pools: [{name: a, filter: {deviceManagers: [rdma]}}]":                            "set deviceManagerConfigs.rdma.enabled",
	} {
		var spec v2alpha1.CiliumNetworkDriverNodeConfigSpec
		if err := yaml.UnmarshalStrict([]byte(text), &spec); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(validate.NodeConfig("n1", &spec)); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
