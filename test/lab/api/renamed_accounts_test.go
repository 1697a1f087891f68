// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
)

// renamedInstallation has every feature with a validating policy. Neither affix has a hyphen, to leave no word boundary.
const renamedInstallation = `
resources: [deploy, deploy/operator]
components:
  [deploy/ipam, deploy/network-driver, deploy/placement, deploy/services, deploy/startup-taint, deploy/vmi, deploy/vmi/report]
namespace: default
namePrefix: prod
nameSuffix: v1
`

const (
	renamedAgent    = "system:serviceaccount:default:prodweft-agentv1"
	renamedOperator = "system:serviceaccount:default:prodweft-operatorv1"
)

// guardedObjects are what the requests of guardedRequests change. All belong to the node n2.
const guardedObjects = `
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Node, metadata: {name: n2}}
  - {apiVersion: v1, kind: Pod, metadata: {name: db}, spec: {nodeName: n2, serviceAccountName: prodweft-agentv1, containers: [{name: c, image: c}]}}
  - {apiVersion: weftnet.github.io/v1alpha1, kind: AddressLease, metadata: {name: db}, spec: {address: 10.0.0.1}}
  - {apiVersion: k8s.cni.cncf.io/v1alpha1, kind: IPAMClaim, metadata: {name: db}, spec: {network: lan, interface: net1}}
  - {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: db}, addressType: IPv4, endpoints: []}
  - {apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, metadata: {name: db}}
  - apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: {name: db}
    spec: {driver: gpu.example.com, nodeName: n2, pool: {name: n2, generation: 1, resourceSliceCount: 1}}
  - apiVersion: resource.k8s.io/v1
    kind: ResourceClaim
    metadata: {name: db}
    spec: {devices: {}}
`

// guardedReport must precede its policy, which lets only an agent create it.
const guardedReport = `
apiVersion: weftnet.github.io/v1alpha1
kind: VMINetworkReport
metadata: {name: db}
status: {node: n2, guestAgent: connected, state: running}
`

// binderRole allows changing the allocation of a claim.
const binderRole = `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: binder}
rules: [{apiGroups: [resource.k8s.io], resources: [resourceclaims/binding], verbs: [patch]}]
`

// guardedRequest is a request that RBAC allows an account, and that a policy refuses.
type guardedRequest struct {
	account string
	command string // of kubectl
	input   string
}

// guardedRequests has a request for each policy that names an account.
var guardedRequests = map[string]guardedRequest{
	"weft-agent":                {account: renamedAgent, command: `patch pod db --subresource=status --patch={"status":{"message":"a"}}`},
	"weft-replace-pods":         {account: renamedAgent, command: "delete pod db"},
	"weft-startup-taint":        {account: renamedAgent, command: `patch node n2 --patch={"spec":{"unschedulable":true}}`},
	"weft-agent-leases":         {account: renamedAgent, command: "delete addresslease db"},
	"weft-agent-resourceslices": {account: renamedAgent, command: "delete resourceslice db"},
	"weft-agent-ipamclaims": {
		account: renamedAgent,
		command: "replace --filename=-",
		input:   `{"apiVersion":"k8s.cni.cncf.io/v1alpha1","kind":"IPAMClaim","metadata":{"name":"db"},"spec":{"network":"wan","interface":"net1"}}`,
	},
	"weft-agent-resourceclaims": {
		account: renamedAgent,
		command: `patch resourceclaim db --subresource=status --patch={"status":{"allocation":{}}}`,
	},
	"weft-agent-vmi-report": {
		account: renamedAgent,
		command: "replace --filename=-",
		input:   guardedReport,
	},
	"weft-operator-placement": {account: renamedOperator, command: `patch node n2 --patch={"spec":{"unschedulable":true}}`},
	"weft-operator-services":  {account: renamedOperator, command: "delete endpointslice db"},
}

// renamedRig is a cluster with renamedInstallation. It is not the shared one, whose policies would answer first.
type renamedRig struct {
	t  *testing.T
	cp *lab.ControlPlane
}

func newRenamedRig(t *testing.T) renamedRig {
	t.Helper()
	cp, err := lab.StartControlPlane(t.Context(), lab.OptionsFromEnv())
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, cp.Stop()) })
	require.NoError(t, cp.DefaultRoles(t.Context()))
	r := renamedRig{t, cp}

	dir := t.TempDir()
	require.NoError(t, os.CopyFS(filepath.Join(dir, "deploy"), os.DirFS("../../../deploy")))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "kustomization.yaml"), []byte(renamedInstallation), 0o600))

	vmis := lab.SchemalessCRD("virtualmachineinstances.kubevirt.io", "VirtualMachineInstance", "v1", "Namespaced")
	r.kubectl(vmis, "create --filename=- --filename=../../../deploy/ipam/crd-ipamclaims.yaml")
	r.kubectl("", "apply --server-side --filename=../../../deploy/vmi/report/crd-vminetworkreports.yaml")
	r.kubectl("", "wait --for=condition=Established crd --all")
	r.kubectl(guardedReport, "create --filename=-")

	r.kubectl("", "apply --server-side --kustomize="+dir)
	r.kubectl("", "wait --for=condition=Established crd --all")
	r.kubectl("", "delete validatingwebhookconfigurations,mutatingwebhookconfigurations --all") // no operator runs
	r.kubectl(guardedObjects, "create --filename=-")

	// kubectl reads an object before it changes it.
	r.kubectl("", "create clusterrole reader --verb=get --resource=*.*")
	r.kubectl("", "create clusterrolebinding reader --clusterrole=reader --group=system:serviceaccounts")

	// Without this permission, newer API servers refuse a change of a claim's allocation before any policy sees it.
	r.kubectl(binderRole, "create --filename=-")
	r.kubectl("", "create clusterrolebinding binder --clusterrole=binder --user="+renamedAgent)
	return r
}

func (r renamedRig) kubectl(input, command string) string {
	r.t.Helper()
	out, err := r.cp.Kubectl(r.t.Context(), input, strings.Fields(command)...)
	require.NoError(r.t, err)
	return out
}

// try sends a request without storing its result.
func (r renamedRig) try(request guardedRequest, flags ...string) error {
	_, err := r.cp.Kubectl(r.t.Context(), request.input, slices.Concat(strings.Fields(request.command), flags, []string{"--dry-run=server"})...)
	return err
}

// Kustomize renames an account in its bindings, but not in a policy's expressions.
func TestPoliciesFollowRenamedAccounts(t *testing.T) {
	r := newRenamedRig(t)

	t.Run("every policy has a request", func(t *testing.T) {
		want := []string{"prodweft-network-statusv1"} // it names no account
		for policy := range guardedRequests {
			want = append(want, "prod"+policy+"v1")
		}

		assert.ElementsMatch(t, want, strings.Fields(r.kubectl("", "get validatingadmissionpolicies --output=jsonpath={.items[*].metadata.name}")))
	})

	for _, policy := range slices.Sorted(maps.Keys(guardedRequests)) {
		t.Run(policy, func(t *testing.T) {
			request := guardedRequests[policy]
			denial := fmt.Sprintf("ValidatingAdmissionPolicy 'prod%sv1' with binding", policy)

			eventually.NoError(t, "the policy to refuse the renamed account", func() error {
				return deniedWith(r.try(request, "--as="+request.account), denial)
			})

			for name, user := range map[string]string{
				"an account in a namespace of that name": "system:serviceaccount:weft-agent-weft-operator:default",
				"another account with Weft's name":       "system:serviceaccount:default:weft-installer",
				"a person":                               "weft-agent-and-weft-operator-admin",
			} {
				assert.NoError(t, r.try(request, "--as="+user, "--as-group=system:masters"), "the request of %s", name)
			}
		})
	}

	t.Run("each account's policies spare the other", func(t *testing.T) {
		assert.NoError(t, r.try(guardedRequests["weft-agent-leases"], "--as="+renamedOperator))
		assert.NoError(t, r.try(guardedRequests["weft-operator-services"], "--as="+renamedAgent, "--as-group=system:masters"))
	})
}

// An agent's token can delete only a pod of its own node that requests networks, and that a controller creates again.
func TestReplacePodsPolicy(t *testing.T) {
	const (
		networks  = "k8s.v1.cni.cncf.io/networks: lan"
		replica   = "{apiVersion: apps/v1, kind: ReplicaSet, name: o, uid: u, controller: true}"
		otherNode = "of its own node only"
		otherPod  = "only pods that request networks"
	)
	owner := func(apiVersion, kind string) string {
		return strings.NewReplacer("apps/v1", apiVersion, "ReplicaSet", kind).Replace(replica)
	}
	r := newRenamedRig(t)
	token := r.kubectl("", "create token prodweft-agentv1 --bound-object-kind=Pod --bound-object-name=db")
	config := rest.AnonymousClientConfig(r.cp.Config())
	config.BearerToken = strings.TrimSpace(token)
	pods := kubernetes.NewForConfigOrDie(config).CoreV1().Pods("default")
	dryRun := metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}}
	eventually.NoError(t, "the policy to take effect", func() error { return deniedWith(pods.Delete(t.Context(), "db", dryRun), otherPod) })

	for name, c := range map[string]struct{ node, annotation, owner, denial string }{
		"replicaset":      {"n2", networks, replica, ""},
		"statefulset":     {"n2", networks, owner("apps/v1", "StatefulSet"), ""},
		"daemonset":       {"n2", networks, owner("apps/v1", "DaemonSet"), ""},
		"another-primary": {"n2", "v1.multus-cni.io/default-network: lan", replica, ""},
		"another-node":    {"n1", networks, replica, otherNode},
		"unscheduled":     {"", networks, replica, otherNode},
		"no-networks":     {"n2", "", replica, otherPod},
		"bare":            {"n2", networks, "", otherPod},
		"no-controller":   {"n2", networks, strings.Replace(replica, "true", "false", 1), otherPod},
		"job":             {"n2", networks, owner("batch/v1", "Job"), otherPod},
		"another-group":   {"n2", networks, owner("apps.kruise.io/v1beta1", "StatefulSet"), otherPod},
	} {
		t.Run(name, func(t *testing.T) {
			renamedRig{t, r.cp}.kubectl(fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %s, annotations: {%s}, ownerReferences: [%s]}
spec: {nodeName: %q, serviceAccountName: prodweft-agentv1, containers: [{name: c, image: c}]}
`, name, c.annotation, c.owner, c.node), "create --filename=-")

			assert.NoError(t, deniedWith(pods.Delete(t.Context(), name, metav1.DeleteOptions{}), c.denial))
		})
	}

	t.Run("no other way to remove a pod", func(t *testing.T) {
		eviction := &policyv1.Eviction{Name: "db"}

		assert.ErrorContains(t, pods.EvictV1(t.Context(), eviction), `cannot create resource "pods/eviction"`)
		assert.ErrorContains(t, pods.DeleteCollection(t.Context(), dryRun, metav1.ListOptions{}), "cannot deletecollection")
	})
}
