// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox_test

import (
	"slices"
	"testing"
)

func TestNodeLabelsSelectTheRange(t *testing.T) {
	needNamespaces(t, false)
	const nad = `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: net}
spec:
  config: '{"cniVersion":"1.0.0","type":"bridge","bridge":"br0","ipam":{"type":"weft-ipam","order":"lowest","ranges":[[
    {"nodes":{"zone":"a"},"use":{"subnet":"10.1.0.0/24"}},{"nodes":{"zone":"b"},"use":{"subnet":"10.2.0.0/24"}}]]}}'
`
	dir := manifestDir(t, map[string]string{"a.yaml": nad + podYAML("pod", "net")})
	for want, flags := range map[string][]string{"10.1.0.2/24": nil, "10.2.0.2/24": {"--node-labels", "zone=b"}} {
		if got := rows(report(t, false, 0, append(flags, "-f", dir)...)); !slices.Contains(got, "default/pod net1 default/net ["+want+"]") {
			t.Errorf("with %q, got %q, want the address %s", flags, got, want)
		}
	}
	report(t, false, 1, "-f", dir, "--node-labels", "zone=c")
}
