// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/dra/validate"
	"github.com/weftnet/weft/internal/rule"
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

// emptyPoolWarnings returns the texts of the rule empty-device-pool for a node configuration.
func emptyPoolWarnings(t *testing.T, text string) (texts []string) {
	t.Helper()
	var spec v2alpha1.CiliumNetworkDriverNodeConfigSpec
	require.NoError(t, yaml.UnmarshalStrict([]byte(text), &spec))
	for _, f := range validate.NodeConfig("n1", &spec) {
		if f.Rule == rule.EmptyDevicePool {
			texts = append(texts, f.Text)
		}
	}
	return texts
}

func TestPoolOfADisabledManager(t *testing.T) {
	keys := map[string]string{"sr-iov": "sriov", "host-nic": "hostNIC", "rdma": "rdma", "dummy": "dummy"}
	require.Len(t, keys, reflect.TypeFor[v2alpha1.DeviceManagerConfigs]().NumField(), "want a row for each device manager")

	for name, key := range keys {
		t.Run(name, func(t *testing.T) {
			named := "pools: [{name: a, filter: {deviceManagers: [" + name + "]}}]\n"
			const unnamed = "pools: [{name: a, filter: {}}]\n"
			on := "deviceManagerConfigs: {" + key + ": {enabled: true}}"
			off := "deviceManagerConfigs: {" + key + ": {}}"
			want := []string{`"` + name + `" matches no device; set deviceManagerConfigs.` + key + ".enabled"}

			assert.Equal(t, want, emptyPoolWarnings(t, named))
			assert.Equal(t, want, emptyPoolWarnings(t, named+off))
			assert.Empty(t, emptyPoolWarnings(t, named+on))

			assert.Contains(t, fmt.Sprint(emptyPoolWarnings(t, unnamed+off)), "no device manager is enabled")
			assert.Empty(t, emptyPoolWarnings(t, unnamed+on))
		})
	}
}
