// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"
)

// A NAD's rules stop new pods, leave running pods connected, and take effect when they are edited.
func TestTenantRules(t *testing.T) {
	const allowed, forbidden = "weftnet.github.io/allowed-namespaces=", "weftnet.github.io/forbidden-requests="
	r := newRig(t)
	r.nad("bridge", bridgeConfig)
	r.kubectl("annotate", "nad/bridge", allowed+"other,"+r.ns, forbidden+"mac")
	r.create("one", "bridge")
	r.create("two", "bridge")
	r.create("picky", `[{"name":"bridge","cni-args":{"mac":"02:00:00:00:00:01"}}]`)
	one, two := r.running("one"), r.running("two")
	r.event("picky", "cni-args.mac", "forbids mac")
	r.remove("picky")

	r.kubectl("annotate", "--overwrite", "nad/bridge", allowed+"other")
	r.create("late", "bridge")
	r.event("late", "does not list namespace")
	if err := r.sendTCP(one, two, r.address(two, "net1", "10.55.0."), 10); err != nil {
		t.Errorf("between running pods after the rule changed: %v", err)
	}
}

func TestEditRoleReadsNetworksButCannotWriteThem(t *testing.T) {
	r := newRig(t)
	r.kubectl("create", "rolebinding", "tenant", "--clusterrole=edit", "--user=tenant")
	for _, c := range [][2]string{{"list", "yes"}, {"create", "no"}, {"patch", "no"}} {
		r.wait("the answer for "+c[0], func() error {
			// For "no", kubectl also fails.
			out, err := r.cp.Kubectl(t.Context(), "", "auth", "can-i", c[0], "network-attachment-definitions", "--as=tenant", "--namespace="+r.ns)
			if !strings.HasPrefix(out, c[1]) {
				return fmt.Errorf("got %q (%w), want %q", out, err, c[1])
			}
			return nil
		})
	}
}
