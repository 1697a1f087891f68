// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"strings"
	"testing"

	"github.com/weftnet/weft/test/manual"
)

// The pods get the addresses in the README's picture.
func TestReadmeExample(t *testing.T) {
	needs(t, twoNodes)
	r := newManualRig(t, "eth1")
	r.run(installChart + "ipam.enabled=true")
	example := strings.NewReplacer(
		`"eth0"`, `"eth1"`,
		"  containers:", "  nodeName: "+r.node.Name+"\n  containers:",
		"image: nginx", `image: busybox:1.37, command: [sleep, "3600"]`,
	).Replace(manual.Code(t, "../README.md", "kind: NetworkAttachmentDefinition"))

	r.pipe(labImages(example), "kubectl apply --warnings-as-errors -f -")
	r.address(r.running("web-0"), "net1", "192.168.50.10")
	r.address(r.startOnSecondNode("web-1", "data"), "net1", "192.168.50.11")

	r.exec("web-1", "ping", "-c1", "-W5", "192.168.50.10")
	has(t, r.run("weft get pods"), "net1", "192.168.50.10")
	r.run("weft get addresses") // fails if one is a duplicate
	r.run("kubectl delete pod web-0 web-1 --now")
}
