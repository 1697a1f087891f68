// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

//go:build linux && (amd64 || arm64)

package crash_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
	"github.com/weftnet/weft/test/crash/ptrace"
)

const uplink = "uplink" // macvlan's master

// host is the namespace that weft-cni runs in.
func host(t *testing.T) *kernel.Netns {
	t.Helper()
	n, err := kernel.OpenNetns("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// newReal builds the tools, and skips if the kernel lacks a link type.
func newReal(t *testing.T) (tools, *kernel.Netns) {
	t.Helper()
	kerneltest.Need(t)
	h := host(t)
	for _, kind := range []string{"bridge", "veth", "macvlan"} {
		switch can, err := h.CanMake(kind); {
		case err != nil:
			t.Fatal(err)
		case !can:
			t.Skipf("kernel: links of kind %s are not supported", kind)
		}
	}
	weft := binaries.Weft(t, "weft-cni", "weft-planner")
	tl := tools{weft: filepath.Join(weft, "weft-cni"), path: weft + ":" + binaries.Plugins(t)}
	needPtrace(t, tl)
	return tl, h
}

// With bridge, macvlan and host-local, a crash could leak real links and addresses.
func TestCrashOfRealPlugins(t *testing.T) {
	tl, h := newReal(t)
	if err := h.AddBridge(uplink); err != nil {
		t.Fatal(err)
	}
	if err := h.SetUp(uplink, true); err != nil {
		t.Fatal(err)
	}
	before := linkNames(t, h)
	var bridges atomic.Int64
	setup := func(t *testing.T, tl tools) *fixture {
		t.Helper()
		return realPlugins(t, tl, h, fmt.Sprintf("weft%d", bridges.Add(1)))
	}
	runScenarios(t, tl, []scenario{
		{name: "ADD then DEL", setup: setup, kill: "ADD", after: []string{"DEL"}, killEvery: 5},
		{name: "ADD then GC", setup: setup, kill: "ADD", after: []string{"GC"}, killEvery: 10},
		{name: "ADD then ADD and DEL", setup: setup, kill: "ADD", after: []string{"ADD", "DEL"}, killEvery: 10},
		{name: "DEL then DEL", setup: setup, before: []string{"ADD"}, kill: "DEL", after: []string{"DEL"}, killEvery: 8},
		{name: "GC then GC", setup: setup, before: []string{"ADD"}, kill: "GC", after: []string{"GC"}, killEvery: 10},
		{name: "concurrent ADD then DEL", setup: concurrent(setup), kill: "ADD", after: []string{"DEL"}, killEvery: 10, from: secondHalf},
		{name: "concurrent DEL then DEL", setup: concurrent(setup), before: []string{"ADD"}, kill: "DEL", after: []string{"DEL"}, killEvery: 16},
	}, minKills(60))
	if after := linkNames(t, h); !slices.Equal(after, before) {
		t.Errorf("the host has the links %v, had %v", after, before)
	}
}

// Kill hot-plug while it changes default routes. The next apply must leave the requested route, and
// DEL and GC must leave nothing.
func TestCrashOfRoutes(t *testing.T) {
	tl, h := newReal(t)
	before := linkNames(t, h)
	var bridges atomic.Int64
	const none, two, three = "", `[{"name":"neta","interface":"two","default-route":["10.78.0.1"]}]`,
		`[{"name":"netb","interface":"three","default-route":["10.79.0.1"]}]`

	routed := func(was, is string) func(t *testing.T, tl tools) *fixture {
		return func(t *testing.T, tl tools) *fixture {
			t.Helper()
			f := realPlugins(t, tl, h, fmt.Sprintf("weft%d", bridges.Add(1)))
			pod, err := kernel.OpenNetns(f.netns)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { pod.Close() })
			f.confs[0]["ipam"].(map[string]any)["routes"] = []any{map[string]any{"dst": "0.0.0.0/0"}}
			// Use separate bridges: a new port can change a bridge's MAC address and fail CHECK.
			for _, conf := range f.confs[1:] {
				conf["type"] = "bridge"
				conf["bridge"] = fmt.Sprintf("weft%d", bridges.Add(1))
				removeBridge(t, h, conf["bridge"].(string))
			}
			f.startAgent(t, was, is)
			f.plug.real = true

			f.present = func(t *testing.T, f *fixture) {
				t.Helper()
				links, route := []string{"eth0", "lo"}, "10.77.0.1 eth0"
				switch f.plug.asked {
				case two:
					links, route = append(links, "two"), "10.78.0.1 two"
				case three:
					links, route = append(links, "three"), "10.79.0.1 three"
				}
				if got := linkNames(t, pod); !slices.Equal(got, links) {
					t.Errorf("the pod has the links %v, asks for %v", got, links)
				}
				if got := defaultRoutes(t, pod); got != route {
					t.Errorf("the pod has the default routes %q, asks for %q", got, route)
				}
			}
			return f
		}
	}

	change := []string{"ADD", editAnnotation}
	again := []string{applied, "CHECK", "DEL"}
	back := append([]string{revertAnnotation}, again...)
	runScenarios(t, tl, []scenario{
		{name: "attach then apply", setup: routed(none, two), before: change, kill: applied, after: again, killEvery: 8, from: firstNetlink},
		{name: "attach then revert", setup: routed(none, two), before: change, kill: applied, after: back, killEvery: 2, from: firstNetlink},
		{name: "detach then apply", setup: routed(two, none), before: change, kill: applied, after: again, killEvery: 3, from: firstNetlink},
		{name: "replace then apply", setup: routed(two, three), before: change, kill: applied, after: again, killEvery: 7, from: firstNetlink},
		{name: "replace then revert", setup: routed(two, three), before: change, kill: applied, after: back, killEvery: 5, from: firstNetlink},
		{name: "replace then DEL", setup: routed(two, three), before: change, kill: applied, after: []string{"DEL"}, killEvery: 25, from: firstNetlink},
		{name: "attach then GC", setup: routed(none, two), before: change, kill: applied, after: []string{"GC"}, killEvery: 15, from: firstNetlink},
	}, minKills(70))
	if after := linkNames(t, h); !slices.Equal(after, before) {
		t.Errorf("the host has the links %v, had %v", after, before)
	}
}

// firstNetlink returns the first netlink request, which precedes any route change.
func firstNetlink(calls []ptrace.Call) int {
	return 1 + slices.IndexFunc(calls, func(c ptrace.Call) bool { return c.Name == "sendto" })
}

// defaultRoutes formats the IPv4 default routes as "gateway link".
func defaultRoutes(t *testing.T, n *kernel.Netns) string {
	t.Helper()
	routes, err := n.DefaultRoutes(kernel.IPv4)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, r := range routes {
		for _, hop := range r.Hops {
			out = append(out, hop.Gateway.String()+" "+hop.Link)
		}
	}
	return strings.Join(out, ",")
}

// realPlugins returns a fixture with two bridge networks and a macvlan network, using host-local.
func realPlugins(t *testing.T, tl tools, h *kernel.Netns, bridge string) *fixture {
	t.Helper()
	f := newFixture(t, tl)
	pod := kerneltest.Netns(t)
	f.netns = pod.Path()
	f.removeNetns = sync.OnceFunc(func() {
		old := pod
		if err := syscall.Unmount(old.Path(), syscall.MNT_DETACH); err != nil {
			t.Fatal(err)
		}
		// The kernel would remove these links too, but after the test has looked for them.
		t.Cleanup(func() {
			for _, name := range linkNames(t, old) {
				_ = old.RemoveLink(name) // fails for lo
			}
		})
		pod = kerneltest.Netns(t)
		f.netns = pod.Path()
	})

	conf := func(name, subnet string, more map[string]any) map[string]any {
		more["cniVersion"] = "1.1.0"
		more["name"] = name
		more["ipam"] = map[string]any{
			"type": "host-local", "dataDir": f.at("data"),
			"ranges": []any{[]any{map[string]any{"subnet": subnet}}},
		}
		return more
	}
	f.networks(t,
		conf("defnet", "10.77.0.0/24", map[string]any{"type": "bridge", "bridge": bridge}),
		conf("neta", "10.78.0.0/24", map[string]any{"type": "bridge", "bridge": bridge}),
		conf("netb", "10.79.0.0/24", map[string]any{"type": "macvlan", "master": uplink}),
	)
	removeBridge(t, h, bridge)

	f.present = func(t *testing.T, f *fixture) {
		t.Helper()
		if got, want := linkNames(t, pod), []string{"eth0", "lo", "net1", "net2"}; !slices.Equal(got, want) {
			t.Errorf("after ADD the pod has the links %v, want %v", got, want)
		}
		if got, want := addresses(t, f), []string{"defnet", "neta", "netb"}; !slices.Equal(got, want) {
			t.Errorf("after ADD networks %v hold an address, want %v", got, want)
		}
	}
	f.clean = func(t *testing.T, f *fixture) {
		t.Helper()
		// The plugins create every link with one end already in the pod.
		if got := linkNames(t, pod); !slices.Equal(got, []string{"lo"}) {
			t.Errorf("left in the pod: links %v", got)
		}
		if got := addresses(t, f); len(got) > 0 {
			t.Errorf("left: addresses of %v", got)
		}
	}
	return f
}

// removeBridge removes a bridge, if it exists, after the test. The plugin never does.
func removeBridge(t *testing.T, h *kernel.Netns, bridge string) {
	t.Helper()
	t.Cleanup(func() {
		if slices.Contains(linkNames(t, h), bridge) {
			if err := h.RemoveLink(bridge); err != nil {
				t.Error(err)
			}
		}
	})
}

func linkNames(t *testing.T, n *kernel.Netns) []string {
	t.Helper()
	links, err := n.Links()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, l := range links {
		names = append(names, l.Name)
	}
	slices.Sort(names)
	return names
}

// addresses returns the network name of each host-local lease.
func addresses(t *testing.T, f *fixture) []string {
	t.Helper()
	var out []string
	for _, network := range files(t, f.at("data")) {
		for _, f := range files(t, f.at("data/"+network)) {
			if f != "lock" && !strings.HasPrefix(f, "last_reserved_ip") {
				out = append(out, network)
			}
		}
	}
	return out
}
