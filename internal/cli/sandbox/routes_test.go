// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDefaultRouteWithAHigherMetricIsShownAsUnused(t *testing.T) {
	needNamespaces(t, false)
	nad := strings.Replace(bridgeNAD, `/24"`, `/24","routes":[{"dst":"0.0.0.0/0","priority":100}]`, 1)
	pods := podYAML("ranked", "net") + podYAML("chosen", `[{"name":"net","default-route":["10.9.0.1"]}]`)
	dir := manifestDir(t, map[string]string{"all.yaml": nad + pods})

	stdout, stderr, code := run(t, command(t, false, "sandbox", "run", "-f", dir))

	require.Zero(t, code, stderr)
	assert.Contains(t, stdout, "default/ranked: IPv4 default route on net1 via 10.9.0.1, unused because")
	assert.Contains(t, stdout, "default/chosen: IPv4 default route on net1 via 10.9.0.1\n")
}
