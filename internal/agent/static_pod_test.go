// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"fmt"
	"testing"
)

func TestStaticPodOutlivesItsMirrorPod(t *testing.T) {
	r := newPolicyRig(t)
	replaceMirror := func(uid string) {
		r.server.Delete("pods", "default", "p")
		r.server.Apply(fmt.Sprintf(`
kind: Pod
metadata: {name: p, uid: %s, annotations: {%s: lan, kubernetes.io/config.source: file, kubernetes.io/config.hash: uid-p}}
spec: {nodeName: n1}`, uid, networksKey))
	}
	replaceMirror("first")
	r.putPolicy("default", "lan", fromWeb)
	r.attach()
	r.want("after ADD", web)

	replaceMirror("second")
	r.await("the new mirror pod's network-status", func() bool { return len(r.status("p")) == 2 })
	r.putPeer("default", "web", stranger)
	r.awaitOnly("after the peer's address changed", stranger)

	r.onHost(delLAN + "; " + addMaster + "; " + addHosts)
	r.awaitRepair(1)
	r.want("after a repair", stranger)
}
