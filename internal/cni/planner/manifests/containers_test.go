// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/planner/manifests"
)

func TestPodListsItsContainersForTheOrderOfDevices(t *testing.T) {
	var set manifests.Set
	set.Add("pod.yaml", []byte(`apiVersion: v1
kind: Pod
metadata: {name: web}
spec:
  initContainers: [{name: finished}, {name: sidecar, restartPolicy: Always}]
  containers: [{name: uplink}, {name: access}]`))

	pod, err := set.Pod("default", "web")

	require.NoError(t, err)
	assert.Equal(t, []string{"sidecar", "uplink", "access"}, pod.Containers)
}
