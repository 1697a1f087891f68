// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

func TestClaimAddresses(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	if !r.hasDummyLinks() {
		t.Skip("needs a kernel with dummy links: TestWorkloadClaims runs this with VFs")
	}
	r.withDriver("ipam")
	lab.Apply(t, strings.Replace(fmt.Sprintf(nodeConfig, r.node.Name, true), "trial", "fast-net", 1)+"---"+dummyClassManifest)
	defer r.offers(0)
	defer r.kubectl("delete", "ndnc/"+r.node.Name, "deviceclass/"+dummyClass)
	r.offers(1, "dummy0", "dummy1", "dummy2")
	r.leasedAddresses(dummyClass)
}

// leasedAddresses runs two pods of one template with the guide's NAD and parameters.
func (r *rig) leasedAddresses(class string) {
	nad := manual.Code(r.t, "guides/dra.md", "name: storage")
	lab.Apply(r.t, template("leased", class, claimParameters(r.t, manual.Section(r.t, "guides/dra.md", "Leased addresses")))+nad, "--namespace="+r.ns)
	pods := []string{"leased-a", "leased-b"}
	for _, pod := range pods {
		r.create(pod, "", claiming("leased"), defaultCapabilities, func(p *corev1.Pod) { p.Spec.NodeSelector = nil })
	}
	r.running(pods...)
	leases := func() string {
		return r.kubectl("get", "addressleases", `--output=jsonpath={range .items[*]}{.spec.holders[*].pod.name}={.spec.address}/24 {end}`)
	}
	held := leases()
	reported := r.kubectl("get", "resourceclaims", "--output=jsonpath={..networkData.ips}")
	for _, pod := range pods {
		out := r.exec(pod, "sh", "-c", "ip address show net1; ip route")
		addr := regexp.MustCompile(`203\.0\.113\.\d+/24`).FindString(out)
		if !containsAll(out, []string{"inet 203.0.113.", "198.51.100.0/24 via 203.0.113.1 dev net1"}) ||
			!strings.Contains(held, pod+"="+addr) || !strings.Contains(reported, addr) {
			r.t.Errorf("leases %s and networkData.ips %s, but pod %s has:\n%s", held, reported, pod, out)
		}
	}
	r.remove(pods...)
	r.wait("the leases to be released", func() error {
		if left := leases(); strings.Contains(left, "leased-") {
			return fmt.Errorf("left: %s", left)
		}
		return nil
	})
}
