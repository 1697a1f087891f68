// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"os/exec"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

func TestLinkTableEqualsAFreshListingAfterEachChange(t *testing.T) {
	kerneltest.NeedIP(t)
	var table kernel.LinkTable
	defer table.Close()
	for _, script := range []string{
		"true",
		"ip link add tbr type bridge; ip link add ta type veth peer name tb; ip link add tc type veth peer name td",
		"ip link set ta master tbr mtu 1400 up",
		"ip link set ta nomaster", // the kernel also notifies the deletion of a bridge port
		"ip link set tb name renamed; ip link set renamed master tbr",
		"ip link del tbr",
		"ip link set tc netns " + kerneltest.Netns(t).Path() + "; ip link del td",
		// The socket overflows before the last change.
		"{ seq -f 'link set ta mtu %g' 1000 3000; echo link set renamed mtu 1300; } | ip -batch -",
		"ip link del ta",
	} {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		got, err := table.Update()
		var fresh kernel.LinkTable
		want, freshErr := fresh.Update()
		if fresh.Close(); err != nil || freshErr != nil || want[1].Name != "lo" {
			t.Fatalf("after %s: got the errors %v and %v, and the links %v", script, err, freshErr, want)
		}
		// The kernel notifies carrier later.
		if diff := cmp.Diff(want, got, cmpopts.IgnoreFields(kernel.Link{}, "Running")); diff != "" {
			t.Errorf("after %s (-want +got):\n%s", script, diff)
		}
	}
}
