// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/api/v2alpha1"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/operator/nodeconfig/assign"
)

// governedNode returns a leader that has given the node n1 the pool vfs of the cluster config c. Each node is a core
// Node, and an object of the kind.
func governedNode(t *testing.T, kind string, pollInterval time.Duration) *rig {
	t.Helper()
	r := newRig(t)
	for name, role := range map[string]string{"n1": "sriov", "n2": "other"} {
		r.putNode(coreNode, name, role)
		r.putNode(kind, name, role)
	}
	r.lead(pollInterval)

	r.editClusterConfig("c", "sriov", "vfs")
	r.awaitPool("n1", "vfs")
	return r
}

func TestConfigIsDeletedWhenNoClusterConfigAppliesAnymore(t *testing.T) {
	for _, kind := range []string{coreNode, ciliumNode} {
		for name, change := range map[string]func(*rig){
			"the node loses its label":      func(r *rig) { r.putNode(kind, "n1", "other") },
			"the selector changes":          func(r *rig) { r.putClusterConfig("c", "none", "vfs") },
			"the cluster config is deleted": func(r *rig) { r.server.Delete(v2alpha1.ClusterConfigResource, "", "c") },
			"the node is deleted": func(r *rig) {
				r.deleteNode(coreNode, "n1")
				r.deleteNode(kind, "n1")
			},
		} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				t.Parallel()
				r := governedNode(t, kind, never)

				change(r)

				r.awaitPool("n1", noConfig)
			})
		}
	}
}

func TestConfigStaysWhileItsClusterConfigIsFaulty(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"an invalid spec":     func(r *rig) { r.editClusterConfig("c", "sriov", "Not a name") },
		"an invalid selector": func(r *rig) { r.editClusterConfig("c", "not a value", "vfs") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := governedNode(t, coreNode, never)

			change(r)
			r.settle(coreNode)

			assert.Equal(t, "vfs", r.poolOf("n1"))
			assert.Empty(t, r.deletionsOf("n1"))
		})
	}
}

func TestWhatANewLeaderDoesWithTheConfigOfAnUnselectedNode(t *testing.T) {
	for name, c := range map[string]struct {
		annotations map[string]string
		want        string
		events      []string
	}{
		"a user wrote it": {
			want: "vfs",
		},
		"the operator wrote it": {
			annotations: map[string]string{assign.Cluster: "deleted"},
			want:        noConfig,
		},
		"the operator adopted it": {
			annotations: map[string]string{assign.Cluster: "deleted", assign.Adopted: `{"pools":[{"name":"own"}]}`},
			want:        "own",
			events:      []string{"Restored"},
		},
		"its original spec is unreadable": {
			annotations: map[string]string{assign.Cluster: "deleted", assign.Adopted: "{"},
			want:        "vfs",
			events:      []string{"AdoptedSpecInvalid"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.putNode(coreNode, "n1", "other")
			r.putNodeConfig("n1", "vfs", c.annotations)

			r.lead(never)
			r.settle(coreNode)

			assert.Equal(t, c.want, r.poolOf("n1"))
			assert.Equal(t, c.events, r.reasons("n1"))
		})
	}
}

// All CiliumNodes vanish when their CRD is removed, although the nodes go on running their pods.
func TestNodeThatLosesOnlyItsCiliumNodeKeepsItsConfigForNow(t *testing.T) {
	r := governedNode(t, ciliumNode, never)

	r.deleteNode(ciliumNode, "n1")
	r.settle(ciliumNode)

	assert.Equal(t, "vfs", r.poolOf("n1"))
}

func TestAdoptedConfigIsNotRestoredWhileItsCiliumNodeMayStillCome(t *testing.T) {
	r := newRig(t)
	r.putNode(coreNode, "n1", "sriov")
	r.putNode(ciliumNode, "n2", "other")
	r.putClusterConfig("c", "sriov", "vfs")
	r.putNodeConfig("n1", "vfs", map[string]string{assign.Cluster: "c", assign.Adopted: `{"pools":[{"name":"own"}]}`})

	r.lead(never)
	r.settle(ciliumNode)

	assert.Equal(t, "vfs", r.poolOf("n1"))
}

func TestConfigStaysWhileItsCoreNodeCannotBeRead(t *testing.T) {
	r := governedNode(t, ciliumNode, never)
	r.server.Inject(kubetest.Fault{Resource: "nodes", Status: http.StatusForbidden})

	r.deleteNode(coreNode, "n1")
	r.deleteNode(ciliumNode, "n1")
	r.settle(ciliumNode)
	assert.Equal(t, "vfs", r.poolOf("n1"))

	r.server.Heal()
	r.awaitPool("n1", noConfig)
}

func TestConfigIsDeletedIfItsCiliumNodeStaysAway(t *testing.T) {
	r := governedNode(t, ciliumNode, often)
	lost := time.Now()

	r.deleteNode(ciliumNode, "n1")

	r.awaitPool("n1", noConfig)
	assert.GreaterOrEqual(t, r.deletionsOf("n1")[0].Time.Sub(lost), 3*often, "want time to notice that all CiliumNodes are gone")
}

func TestSelectorsMatchCoreNodesOnceAllCiliumNodesAreGone(t *testing.T) {
	r := governedNode(t, ciliumNode, often)
	r.putNode(coreNode, "n3", "sriov")
	r.settle(ciliumNode)
	require.Equal(t, noConfig, r.poolOf("n3"), "a node without a CiliumNode")

	r.server.Withhold("ciliumnodes", true)

	r.awaitPool("n3", "vfs")
	assert.Empty(t, r.deletionsOf("n1"))
}

func TestConfigThatAUserHasJustTakenOverIsNotDeleted(t *testing.T) {
	r := governedNode(t, coreNode, never)
	r.server.Inject(kubetest.Fault{Verb: "delete", Times: 1, Before: func() { r.putNodeConfig("n1", "own", nil) }})

	r.putNode(coreNode, "n1", "other")
	r.settle(coreNode)

	assert.NotEmpty(t, r.deletionsOf("n1"))
	assert.Equal(t, "own", r.poolOf("n1"))
}

// Without the nodes or the cluster configs, every node config would look unwanted.
func TestNothingIsDeletedBeforeEveryKindIsListed(t *testing.T) {
	r := newRig(t)
	r.putNode(coreNode, "n1", "sriov")
	r.putClusterConfig("c", "sriov", "vfs")
	r.putNodeConfig("n1", "vfs", map[string]string{assign.Cluster: "c"})
	r.server.Inject(kubetest.Fault{Verb: "list", Resource: "nodes", Times: 1, Delay: 300 * time.Millisecond})
	close(r.elected)

	r.standBy(never)
	r.settle(coreNode)

	assert.Empty(t, r.deletionsOf("n1"))
}

func TestStandbyDeletesNothing(t *testing.T) {
	r := newRig(t)
	r.putNodeConfig("n1", "vfs", map[string]string{assign.Cluster: "deleted"})
	r.standBy(often)

	checks := r.server.Count("list", "ciliumnodes")
	eventually.True(t, "two more checks", func() bool { return r.server.Count("list", "ciliumnodes") >= checks+2 })
	assert.Empty(t, r.deletionsOf("n1"))

	close(r.elected)
	r.awaitPool("n1", noConfig)
}
