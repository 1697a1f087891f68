// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"testing"

	"github.com/weftnet/weft/internal/rule"
)

func TestSidecarsDevicesCount(t *testing.T) {
	const vf = "resources: {limits: {a.io/vf: 1}}"
	const plain, sidecar, ending = "{" + vf + "}", "{restartPolicy: Always, " + vf + "}", "{restartPolicy: Never, " + vf + "}"
	const tooFew = "the pod has 1 for 2 networks"
	nad := replaced(nadDoc("lan", `"type":"sriov"`), "{name: lan}", "{name: lan, annotations: {k8s.v1.cni.cncf.io/resourceName: a.io/vf}}")
	for _, c := range []struct{ name, init, containers, want string }{
		{"sidecar and container", sidecar, plain, ""},
		{"two sidecars", sidecar + "," + sidecar, "{}", ""},
		{"init container after a sidecar", sidecar + "," + plain, "{}", ""},
		{"init container before a sidecar", plain + "," + sidecar, "{}", tooFew},
		{"init container and container", plain, plain, tooFew},
		{"restartPolicy Never", ending, plain, tooFew},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec := "spec: {initContainers: [" + c.init + "], containers: [" + c.containers + "]}, kind:"
			wantOnly(t, nad+replaced(podDoc("p", `},{"name":"lan"`), "kind:", spec), rule.MissingDevice, c.want)
		})
	}
}
