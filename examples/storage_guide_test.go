// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package examples_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/test/manual"
)

func TestStorageGuidesPolicyAdmitsTheNodes(t *testing.T) {
	const pod = `apiVersion: v1
kind: Pod
metadata:
  namespace: %s
  name: %s
  annotations: {k8s.v1.cni.cncf.io/networks: default/san@lhnet1}
spec: {containers: [{name: main, image: busybox}]}
`
	manifests := strings.Join([]string{
		manual.Code(t, "guides/storage.md", "allowed-namespaces"),
		manual.Code(t, "guides/storage.md", "kind: MultiNetworkPolicy"),
		fmt.Sprintf(pod, "longhorn-system", "engine"),
		fmt.Sprintf(pod, "longhorn-system", "replica"),
	}, "\n---\n")

	for _, row := range []struct{ name, from, verdict string }{
		{"a node", "192.168.80.10", "allowed"},
		{"another pod of Longhorn", "longhorn-system/replica", "allowed"},
		{"another pod in the network's range", "192.168.80.200", "DENIED"},
		{"another host", "192.168.80.70", "DENIED"},
	} {
		t.Run(row.name, func(t *testing.T) {
			cmd := weft(t.Context(), t, "explain", "traffic", row.from, "longhorn-system/engine", "--port", "3260", "-f", "-")
			cmd.Stdin = strings.NewReader(manifests)

			out, _ := cmd.CombinedOutput() // a denied connection exits with 1
			assert.Contains(t, string(out), " on default/san: "+row.verdict+"\n")
		})
	}
}
