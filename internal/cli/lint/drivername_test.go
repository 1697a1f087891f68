// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/rule"
)

const (
	usualDriver   = v2alpha1.DefaultDriverName
	renamedDriver = "sriov.example.com"
	gpuDriver     = "gpu.example.com"

	renamedConfig = `---
{apiVersion: cilium.io/v2alpha1, kind: CiliumNetworkDriverNodeConfig, metadata: {name: n1}, spec: {driverName: ` + renamedDriver + `,
  deviceManagerConfigs: {sriov: {enabled: true}}, pools: [{name: vfs, filter: {}}]}}
`
)

func ofDriver(driver string) string { return `device.driver == "` + driver + `"` }

// vlanFor returns a config entry that sets a VLAN.
func vlanFor(driver, requests string) string {
	return fmt.Sprintf("{requests: [%s], opaque: {driver: %s, parameters: {vlan: 564}}},", requests, driver)
}

func deviceClass(name, expression, config string) string {
	return fmt.Sprintf("---\n{apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: %s}, spec: {selectors: [{cel: {expression: %q}}], config: [%s]}}\n",
		name, expression, config)
}

func claimWith(requests, config string) string {
	return fmt.Sprintf("---\n{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: c}, spec: {devices: {requests: [%s], config: [%s]}}}\n",
		requests, config)
}

func TestParametersForAnotherDriver(t *testing.T) {
	usual := deviceClass("vfs", ofDriver(usualDriver), "")
	renamed := deviceClass("vfs", ofDriver(renamedDriver), "")
	gpus := deviceClass("gpus", ofDriver(gpuDriver), "")
	net := exactly("net", "vfs", "")
	gpu := exactly("gpu", "gpus", "")
	either := "{name: net, firstAvailable: [{name: a, deviceClassName: vfs}, {name: b, deviceClassName: gpus}]}"

	for name, c := range map[string]struct{ input, want string }{
		"renamed driver":          {renamedConfig + renamed + claimWith(net, vlanFor(usualDriver, "")), "come from " + renamedDriver},
		"no configuration":        {renamed + claimWith(net, vlanFor(usualDriver, "net")), "come from " + renamedDriver},
		"misspelt":                {usual + claimWith(net, vlanFor("networkdriver.cilum.io", "")), "spec.devices.config[0].opaque.driver"},
		"in the class":            {deviceClass("vfs", ofDriver(usualDriver), vlanFor("networkdriver.cilum.io", "")), "spec.config[0].opaque.driver"},
		"selector in the request": {claimWith(exactly("net", "any", selecting(ofDriver(usualDriver))), vlanFor(gpuDriver, "")), "have no effect"},
		"for the GPU's request":   {usual + gpus + claimWith(net+gpu, vlanFor(usualDriver, "gpu")), "come from " + gpuDriver},
		"for one alternative":     {usual + gpus + claimWith(either, vlanFor(gpuDriver, "net/a")), "come from " + usualDriver},

		"the right name":           {renamedConfig + renamed + claimWith(net, vlanFor(renamedDriver, "")), ""},
		"a GPU's parameters":       {usual + gpus + claimWith(net+gpu, vlanFor(gpuDriver, "")), ""},
		"the GPU's class is apart": {usual + claimWith(net+gpu, vlanFor(gpuDriver, "")), ""},
		"for all alternatives":     {usual + gpus + claimWith(either, vlanFor(gpuDriver, "net")), ""},
		"only other drivers":       {gpus + claimWith(gpu, vlanFor("fpga.example.com", "")), ""},
	} {
		t.Run(name, func(t *testing.T) { wantOnly(t, c.input, rule.MisplacedKey, c.want) })
	}
}

func TestSelectorsThatLimitTheDriver(t *testing.T) {
	own := ofDriver(usualDriver)
	pool := ownAttribute + `pool == "vfs"`

	for _, c := range []struct {
		expression string
		limits     bool
	}{
		{own, true},
		{"(" + own + ") &&\n" + pool, true},
		{"true && " + own, true},
		{`'` + usualDriver + `'==device.driver`, true},
		{own + " && (" + pool + " || true)", true},
		{own + " && " + ownAttribute + "?rdma.orValue(false)", true},
		{own + ` && "a||b?" != ""`, true},
		{"// VFs || PFs?\n" + own, true},
		{pool, true},

		{own + " && true || " + ofDriver(gpuDriver), false},
		{"(" + own + " || " + ofDriver(gpuDriver) + ") && true", false},
		{own + " && true ? true : true", false},
		{"!(" + own + ")", false},
		{"!(true && " + own + ")", false},
		{"(" + own + ") == false", false},
		{strings.Replace(own, "==", "!=", 1), false},
	} {
		want := ""
		if c.limits {
			want = "have no effect"
		}
		wantOnly(t, deviceClass("vfs", c.expression, vlanFor(gpuDriver, "")), rule.MisplacedKey, want)
	}
}

func TestExplainOmitsParametersForAnotherDriver(t *testing.T) {
	explain := func(driver string) string {
		input := renamedConfig + deviceClass("vfs", ofDriver(renamedDriver), "") + claimWith(exactly("net", "vfs", ""), vlanFor(driver, "net"))
		e, err := loadText(t, input).Explain(t.Context(), "", "")
		require.NoError(t, err)
		var out strings.Builder
		require.NoError(t, e.WriteTable(&out))
		return out.String()
	}

	assert.Contains(t, explain(renamedDriver), "564")

	ignored := explain(usualDriver)
	assert.NotContains(t, ignored, "564")
	assert.Contains(t, ignored, "the parameters have no effect")
}
