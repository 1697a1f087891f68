// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/cni/hostlink"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/informers"
	"github.com/weftnet/weft/internal/kube/nodereport"
)

func TestLinksAreListedOnlyAfterAChange(t *testing.T) {
	kerneltest.NeedIP(t)
	const annotation = "198.51.100.0/24,2001:db8:51::/64,renamed0"
	nads := []*informers.NAD{{Namespace: "ns", Name: "lan", Annotations: map[string]string{hostlink.Annotation: annotation}}}
	var own ownLinks
	defer own.close()
	report := func() (r nodereport.Report) {
		reportOwnLinks(&r, nads, &own)
		return r
	}
	// The links stay down, so that the kernel sends no late notification about them.
	defer exec.Command("ip", "link", "delete", "own1").Run()
	for _, step := range []struct{ command, want string }{
		{"link add own0 type veth peer name own1", ""},
		{"address add 198.51.100.1/24 dev own0", "own0"},
		{"address delete 198.51.100.1/24 dev own0", ""},
		{"address add 2001:db8:51::1/64 dev own1 nodad", "own1"},
		{"address delete 2001:db8:51::1/64 dev own1", ""},
		{"link set own0 name renamed0", "renamed0"},
		{"link delete own1", ""},
	} {
		if out, err := exec.Command("ip", strings.Fields(step.command)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", step.command, err, out)
		}

		// The kernel announces an IPv6 address after the command has ended. The wait ends before the list would expire.
		eventually.Within(t, maxLinksAge/2, "a report of ip "+step.command, func() error {
			if got, known := report().Links[annotation]; !known || got != step.want {
				return fmt.Errorf("got the link %q (known: %t), want %q", got, known, step.want)
			}
			return nil
		})
		// The links of earlier tests may still be disappearing.
		eventually.True(t, "ten reports without a listing", func() bool {
			listed := own.listed
			for range 10 {
				report()
			}
			return own.listed.Equal(listed)
		})
	}

	old := own.listed.Add(-maxLinksAge)
	own.listed = old
	report()
	if own.listed.Equal(old) {
		t.Errorf("the links were not listed again after %s", maxLinksAge)
	}
}
