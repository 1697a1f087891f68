// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/weftnet/weft/internal/kube/rest"
)

func TestLabelAloneDoesNotMakeAPodALauncher(t *testing.T) {
	const labelled = `namespace: ns, labels: {kubevirt.io/created-by: vmi}`
	_, api := serve(t,
		`{kind: Pod, metadata: {name: a, uid: launcher, `+labelled+`, ownerReferences: [{controller: true, uid: vmi}]}}`,
		`{kind: Pod, metadata: {name: b, uid: copy, `+labelled+`}}`)

	pods, err := api.Launchers(t.Context(), "ns", "vmi")

	require.NoError(t, err)
	require.Len(t, pods, 1)
	assert.Equal(t, "launcher", pods[0].UID)
}

func TestVMIsTheVirtualMachineThatControlsThePodsVMI(t *testing.T) {
	for name, tt := range map[string]struct {
		metadata string
		want     types.UID
		err      error
	}{
		"of a VM":          {`uid: vmi, ownerReferences: [{controller: true, kind: VirtualMachine, uid: vm}]`, "vm", nil},
		"restarted":        {`uid: next, ownerReferences: [{controller: true, kind: VirtualMachine, uid: vm}]`, "", ErrMissing},
		"of a replica set": {`uid: vmi, ownerReferences: [{controller: true, kind: VirtualMachineInstanceReplicaSet}]`, "", ErrMissing},
		"alone":            {`uid: vmi`, "", ErrMissing},
	} {
		t.Run(name, func(t *testing.T) {
			_, api := serve(t, `{kind: VirtualMachineInstance, metadata: {namespace: ns, name: db, `+tt.metadata+`}}`)

			got, err := api.VM(t.Context(), "ns", metav1.OwnerReference{Name: "db", UID: "vmi"})

			assert.ErrorIs(t, err, tt.err)
			assert.Equal(t, tt.want, got.UID)
		})
	}
}

func TestNodeIsJudgedByOneTaintAndOneCondition(t *testing.T) {
	for name, tt := range map[string]struct {
		fields string
		want   Node
	}{
		"ready":          {`status: {conditions: [{type: Ready, status: "True"}]}`, Node{Ready: true}},
		"not ready":      {`status: {conditions: [{type: Ready, status: Unknown}, {type: DiskPressure, status: "True"}]}`, Node{}},
		"unreachable":    {`spec: {taints: [{key: node.kubernetes.io/unreachable}]}`, Node{}},
		"out of service": {`spec: {taints: [{key: node.kubernetes.io/out-of-service}]}`, Node{OutOfService: true}},
	} {
		t.Run(name, func(t *testing.T) {
			_, api := serve(t, `{kind: Node, metadata: {namespace: "", name: a}, `+tt.fields+`}`)

			got, err := api.Node(t.Context(), "a")

			require.NoError(t, err)
			assert.Equal(t, tt.want, got)
		})
	}
}

func TestSnapshotAnswersFromOneList(t *testing.T) {
	server, api := serve(t, `{kind: Pod, metadata: {namespace: ns, name: web, uid: running}}`)
	snapshot := Snapshot(func(ctx context.Context, res rest.Resource, namespace string) ([]rest.Object, error) {
		return api.Client().Find(ctx, rest.Query{Resource: res, Namespace: namespace})
	})

	pod, err := snapshot.Pod(t.Context(), "ns", "web")
	require.NoError(t, err)
	assert.Equal(t, "running", pod.UID)

	_, err = snapshot.Pod(t.Context(), "other", "web")
	assert.ErrorIs(t, err, ErrMissing)
	assert.Equal(t, 1, server.Count("", "pods"))
}
