// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

const kubeSystem = `{kind: Namespace, metadata: {name: kube-system, uid: 0d9f3c52-7a41-4b6e-9c18-5e2f8a7b6d30}}`

// awaitClusterID waits for the request with which a starting agent reads the UID of kube-system.
func (r *rig) awaitClusterID() {
	r.t.Helper()
	r.await("the agent reads the cluster's ID", func() bool { return r.server.Count("list", "namespaces") > 0 })
}
