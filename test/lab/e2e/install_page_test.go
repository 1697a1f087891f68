// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"testing"

	"github.com/weftnet/weft/test/manual"
)

// The install page leads from its Helm command to a pod with a second interface, on nodes that lack macvlan.
func TestFirstPod(t *testing.T) {
	needs(t, twoNodes)
	r := newManualRig(t, "eth1")
	r.removeMacvlanPlugin()

	r.run(manual.Command(t, "install.md", "helm install"))
	r.followWithOutput(manual.Section(t, "install.md", "Attach your first pod"))
}
