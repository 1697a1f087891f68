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

func TestLostPacketNamesTheGatewayThatTheSandboxLacks(t *testing.T) {
	needNamespaces(t, false)
	const nad = `{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: net}, spec: {config: '{"cniVersion": "1.0.0",
  "type": "macvlan", "master": "eth1", "ipam": {"type": "host-local", "subnet": "192.0.2.0/24", "routes": [{"dst": "192.0.2.0/25", "gw": "192.0.2.254"}]}}'}}
`
	dir := manifestDir(t, map[string]string{"nad.yaml": nad, "pods.yaml": podYAML("a", "net") + podYAML("b", "net")})

	stdout, stderr, code := run(t, command(t, false, "sandbox", "run", "-f", dir))

	assert.Equal(t, 1, code, stderr)
	assert.Contains(t, stdout, "the pod sends it to the gateway 192.0.2.254, and the sandbox has no router")
}
