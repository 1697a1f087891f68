// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Package arm64_test runs Weft on an emulated arm64 VM. The API server stays on the host, and the test makes the
// container runtime's CNI calls.
package arm64_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

func TestMain(m *testing.M) { lab.Main(m, 0) }

func TestWeftWorksOnARM64(t *testing.T) {
	machine, err := lab.Cluster(t).StartARM64Machine(t.Context())
	require.NoError(t, err)
	arch, err := machine.Script(t.Context(), "uname -m")
	require.NoError(t, err)
	require.Equal(t, "aarch64", arch)

	t.Run("demo", func(t *testing.T) {
		out, err := machine.Script(t.Context(), "cd "+lab.ARM64Repository+"; WEFT_CI=1 sh examples/demo.sh weft examples/demo")
		t.Log(out)
		require.NoError(t, err)
	})
	t.Run("host", func(t *testing.T) { hostPackagesPass(t, machine) })
	t.Run("agent", func(t *testing.T) { podGetsAddressAndPolicy(t, machine) })
}

// hostPackagesPass leaves out the tests of real VFs, which need a second NIC and an IOMMU.
func hostPackagesPass(t *testing.T, machine *lab.BareMachine) {
	t.Helper()
	const enter = "cd " + lab.ARM64Repository + "/internal/host; "
	dirs, err := machine.Script(t.Context(), enter+"dirname $(find * -name '*_test.go') | sort -u")
	require.NoError(t, err)
	require.Contains(t, dirs, "kernel")

	for dir := range strings.FieldsSeq(dirs) {
		t.Run(dir, func(t *testing.T) {
			out, err := machine.Script(t.Context(), fmt.Sprintf(
				enter+"cd %s; %s/$(basename $PWD).test -test.v -test.timeout=15m -test.skip=TestHundredsOfVFs", dir, lab.ARM64Tests))
			require.NoError(t, err, out)
			assert.Zero(t, strings.Count(out, "--- SKIP:"), out)
			t.Logf("%d tests passed", strings.Count(out, "\n--- PASS:"))
		})
	}
}

// manifests has a pod that only 192.0.2.2 may reach.
const manifests = `
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: lan}
spec:
  config: |
    {"cniVersion": "1.0.0", "type": "macvlan", "master": "data",
     "ipam": {"type": "weft-ipam", "range": "192.0.2.10-192.0.2.99/24", "order": "lowest"}}
---
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: db, annotations: {k8s.v1.cni.cncf.io/policy-for: lan}}
spec:
  podSelector: {}
  policyTypes: [Ingress]
  ingress: [{from: [{ipBlock: {cidr: 192.0.2.2/32}}]}]
---
apiVersion: v1
kind: Pod
metadata: {name: db, annotations: {k8s.v1.cni.cncf.io/networks: lan}}
spec:
  nodeName: n1
  containers: [{name: main, image: busybox}]
`

func podGetsAddressAndPolicy(t *testing.T, machine *lab.BareMachine) {
	t.Helper()
	ctx := t.Context()
	cp := lab.Cluster(t)
	kubectl := func(args ...string) string {
		out, err := cp.Kubectl(ctx, "", args...)
		require.NoError(t, err)
		return out
	}
	pingFrom := func(source string) error {
		_, err := machine.Script(ctx, "ping -c1 -W5 -I "+source+" 192.0.2.10")
		return err
	}

	require.NoError(t, cp.ApplyAgentManifests(ctx, "ipam/crd-addressleases.yaml", "ipam/crd-ipamclaims.yaml", "ipam/rbac.yaml",
		"policy/crd-multi-networkpolicies.yaml", "policy/rbac.yaml"))
	lab.Apply(t, manifests)
	node, err := machine.StartNode(ctx, "ipam: {enabled: true}\npolicy: {enabled: true}")
	require.NoError(t, err)
	_, err = machine.Script(ctx, "ip address add 192.0.2.2/24 dev data0; ip address add 192.0.2.3/24 dev data0")
	require.NoError(t, err)

	pod, err := kubernetes.NewForConfigOrDie(cp.Config()).CoreV1().Pods(metav1.NamespaceDefault).Get(ctx, "db", metav1.GetOptions{})
	require.NoError(t, err)
	_, err = node.Script(ctx, "ip netns add db")
	require.NoError(t, err)
	sandbox := lab.Sandbox{ID: strings.Repeat("a", 64), NetNS: "/run/netns/db", Pod: pod}
	require.NoError(t, node.Add(ctx, sandbox))

	assert.Contains(t, kubectl("get", "addressleases", "--all-namespaces"), "192.0.2.10")
	assert.NoError(t, pingFrom("192.0.2.2"))
	assert.Error(t, pingFrom("192.0.2.3"))

	kubectl("delete", "multi-networkpolicies", "db")
	eventually.Within(t, time.Minute, "an answer without the policy", func() error { return pingFrom("192.0.2.3") })

	require.NoError(t, node.Del(ctx, sandbox))
	assert.Error(t, pingFrom("192.0.2.2"))
}
