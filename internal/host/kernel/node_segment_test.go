// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package kernel_test

import (
	"net"
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// The plugin's tests send real advertisements. This one also runs in the lab VM, which has ipvlan.
func TestNodeReachesAPodThatLearnsItsPrefix(t *testing.T) {
	for _, kind := range []string{"macvlan", "ipvlan"} {
		t.Run(kind, func(t *testing.T) {
			node, pod, wire := kerneltest.Netns(t), kerneltest.Netns(t), kerneltest.Netns(t)
			skipUnlessMakes(t, node, kind)
			must(t, node.AddVeth("lan", wire, "lan"))
			must(t, node.AddVeth("to-pod", pod, "eth0"))
			must(t, wire.SetUp("lan", true))
			for _, args := range []string{
				"link set lan up", "address add 2001:db8::10/128 dev lan nodad", // as from DHCPv6
				"link set to-pod up", "address add fe80::1/64 dev to-pod nodad", "route add fd01::2 dev to-pod",
				"link add net1 link lan netns " + pod.Path() + " type " + kind,
			} {
				ip(t, node, args)
			}
			for _, args := range []string{"link set eth0 up", "link set net1 up", "address add fd01::2 dev eth0 nodad", "route add default via fe80::1 dev eth0"} {
				ip(t, pod, args)
			}
			var server net.Listener
			must(t, kernel.Within(pod, func() (err error) {
				server, err = net.Listen("tcp6", ":7")
				return err
			}))
			defer server.Close()
			probe := func() error {
				conn, err := net.DialTimeout("tcp6", "[fd01::2]:7", eventually.Timeout)
				if err != nil {
					return err
				}
				return conn.Close()
			}
			eventually.NoError(t, "the first probe", func() error { return kernel.Within(node, probe) })

			primary, err := pod.Primary("eth0")
			must(t, err)
			must(t, kernel.Within(node, func() error { return primary.Protect(kernel.Protection{Secondary: []string{"net1"}}) }))
			ip(t, pod, "route add 2001:db8::/64 dev net1")
			must(t, kernel.Within(node, probe))
		})
	}
}
