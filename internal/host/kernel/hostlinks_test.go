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

func TestCollectedChangesNeedNoListing(t *testing.T) {
	kerneltest.NeedIP(t)
	run := func(script string) {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	var table kernel.LinkTable
	defer table.Close()
	run("ip link add te type veth peer name tf")
	defer run("ip link del te")
	links, err := table.Update()
	must(t, err)
	loopback := links[1]
	for range 30 { // together, these would overflow the socket
		run("seq -f 'link set te mtu %g' 1000 1020 | ip -batch -")
		table.Collect()
	}
	links, err = table.Update()
	must(t, err)
	if links[1] != loopback {
		t.Error("an unchanged link was read again")
	}
	for _, l := range links {
		if l.Name == "te" && l.MTU != 1020 {
			t.Errorf("the changed link has the MTU %d, want 1020", l.MTU)
		}
	}
}
