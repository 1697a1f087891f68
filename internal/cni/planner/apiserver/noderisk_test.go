// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package apiserver_test

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/planner/apiserver"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestNodeIPsComeFromThePodsStatus(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(`{kind: Pod, metadata: {name: web}, spec: {nodeName: n1}, status: {hostIPs: [{ip: 192.0.2.10}]}}`)
	source, err := apiserver.Open(t.Context(), server.Kubeconfig(nil), t.TempDir())
	require.NoError(t, err)
	defer source.Close()
	pod, err := source.Pod(t.Context(), "default", "web")
	require.NoError(t, err)

	assert.Equal(t, []netip.Addr{netip.MustParseAddr("192.0.2.10")}, source.NodeIPs(pod))
}
