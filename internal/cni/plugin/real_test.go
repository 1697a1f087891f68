// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/test/binaries"
)

// realFixture uses the reference plugins. The test's own namespace acts as the host, and ns is the
// pod's.
type realFixture struct {
	*fixture
	host *kernel.Netns
	ns   *kernel.Netns
}

func newReal(t *testing.T) *realFixture {
	t.Helper()
	f := &realFixture{fixture: newFixture(t), ns: kerneltest.Netns(t)}
	host, err := kernel.OpenNetns("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	f.host = host
	t.Cleanup(func() {
		if err := host.Close(); err != nil {
			t.Error(err)
		}
	})
	f.path = binaries.Weft(t, "weft-cni", "weft-planner", "weft-planner-kube") + ":" + binaries.Plugins(t)
	f.netns = f.ns.Path()
	f.conf["delegates"] = []any{f.bridge("defnet", "br0", "10.1.0.0/24", "fd01::/64")}
	return f
}

func (f *realFixture) leases() string { return filepath.Join(f.dir, "leases") }

// bridge is a bridge network with host-local addresses and default routes of both families.
func (f *realFixture) bridge(name, bridge string, subnets ...string) map[string]any {
	f.t.Cleanup(func() { _ = f.host.RemoveLink(bridge) })
	return map[string]any{
		"cniVersion": "1.0.0", "name": name, "type": "bridge", "bridge": bridge, "isGateway": true,
		"ipam": f.hostLocal(subnets...),
	}
}

func (f *realFixture) hostLocal(subnets ...string) map[string]any {
	ranges, routes := []any{}, []any{}
	for _, s := range subnets {
		ranges = append(ranges, []any{map[string]any{"subnet": s}})
		all := "0.0.0.0/0"
		if strings.Contains(s, ":") {
			all = "::/0"
		}
		routes = append(routes, map[string]any{"dst": all})
	}
	return map[string]any{"type": "host-local", "dataDir": f.leases(), "ranges": ranges, "routes": routes}
}

func (f *realFixture) link(name string) (kernel.Link, bool) {
	f.t.Helper()
	links, err := f.ns.Links()
	if err != nil {
		f.t.Fatal(err)
	}
	i := slices.IndexFunc(links, func(l kernel.Link) bool { return l.Name == name })
	if i < 0 {
		return kernel.Link{}, false
	}
	return links[i], true
}

// wantDefault checks that a family has that default route and no other; "" = none.
func (f *realFixture) wantDefault(family kernel.Family, want string) {
	f.t.Helper()
	routes, err := f.ns.DefaultRoutes(family)
	if err != nil {
		f.t.Fatal(err)
	}
	got := []string{}
	for _, route := range routes {
		for _, h := range route.Hops {
			got = append(got, h.Gateway.String()+" "+h.Link)
		}
	}
	if strings.Join(got, ",") != want {
		f.t.Errorf("%v default routes %v, want %q", family, got, want)
	}
}

// wantGone checks that the pod has only lo and no address is leased.
func (f *realFixture) wantGone() {
	f.t.Helper()
	links, err := f.ns.Links()
	if err != nil {
		f.t.Fatal(err)
	}
	for _, l := range links {
		if l.Name != "lo" {
			f.t.Errorf("link %s is left", l.Name)
		}
	}
	for _, network := range f.files(f.leases()) {
		for _, file := range f.files(filepath.Join(f.leases(), network)) {
			if _, err := netip.ParseAddr(file); err == nil {
				f.t.Errorf("address %s of %s is left", file, network)
			}
		}
	}
	f.wantClean()
}

// The requested default route replaces the others, in the kernel and in the result.
func TestDefaultRoutes(t *testing.T) {
	for name, c := range map[string]struct{ annotation, v4, v6 string }{
		"one family":   {`[{"name":"neta","default-route":["10.2.0.1"]}]`, "10.2.0.1 net1", "fd01::1 eth0"},
		"two families": {`[{"name":"neta","default-route":["10.2.0.1","fd02::1"]}]`, "10.2.0.1 net1", "fd02::1 net1"},
		"empty list":   {`[{"name":"neta","default-route":[]}]`, "10.1.0.1 eth0", "fd01::1 eth0"},
		"not asked":    {`[{"name":"neta"}]`, "10.1.0.1 eth0", "fd01::1 eth0"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newReal(t)
			conf := f.bridge("second", "br1", "10.2.0.0/24", "fd02::/64")
			delete(conf["ipam"].(map[string]any), "routes")
			f.nad("default", "neta", conf)
			f.pod(networks, c.annotation)

			out := f.ok("ADD")
			f.wantDefault(kernel.IPv4, c.v4)
			f.wantDefault(kernel.IPv6, c.v6)
			if onEth0 := strings.HasSuffix(c.v4, "eth0"); strings.Contains(out, "0.0.0.0/0") != onEth0 {
				t.Errorf("IPv4 default on %q, but the result says %s", c.v4, out)
			}
			if onEth0 := strings.HasSuffix(c.v6, "eth0"); strings.Contains(out, "::/0") != onEth0 {
				t.Errorf("IPv6 default on %q, but the result says %s", c.v6, out)
			}

			f.ok("CHECK")
			if again := f.ok("ADD"); again != out {
				t.Errorf("repeated ADD: %s", again)
			}

			f.ok("DEL")
			f.wantGone()
		})
	}
}

// CHECK detects a changed default route.
func TestCheckReadsTheDefaultRoute(t *testing.T) {
	f := newReal(t)
	f.nad("default", "neta", f.bridge("second", "br1", "10.2.0.0/24"))
	f.pod(networks, `[{"name":"neta","default-route":["10.2.0.1"]}]`)
	f.ok("ADD")
	f.ok("CHECK")
	if err := f.ns.SetDefaultRoute("eth0", netip.MustParseAddr("10.1.0.1")); err != nil {
		t.Fatal(err)
	}
	f.wantError("CHECK", cnierr.Routes, "10.2.0.1")
	f.ok("DEL")
	f.wantGone()
}

// An unreachable gateway rolls back the ADD.
func TestUnreachableGateway(t *testing.T) {
	f := newReal(t)
	f.nad("default", "neta", f.bridge("second", "br1", "10.2.0.0/24"))
	f.pod(networks, `[{"name":"neta","default-route":["192.0.2.1"]}]`)
	f.wantError("ADD", cnierr.Routes, "192.0.2.1")
	f.wantGone()
}

// Every reference plugin that the kernel supports passes ADD, CHECK and DEL without leaks.
func TestStandardPlugins(t *testing.T) {
	type env struct {
		*realFixture
		t *testing.T
	}
	needs := func(kind string) func(env) {
		return func(e env) {
			ok, err := e.host.CanMake(kind)
			require.NoError(e.t, err)
			if !ok {
				e.t.Skipf("this kernel makes no %s links", kind)
			}
		}
	}

	for name, c := range map[string]struct {
		needs     func(env)
		conf      func(env) any
		selection string // further keys of the selection
		link      string // kind, or "" when the link is not a new one
		check     func(env, kernel.Link)
	}{
		"bridge": {link: "veth", conf: func(e env) any { return e.bridge("n", "br1", "10.2.0.0/24") }},
		"ptp": {link: "veth", conf: func(e env) any {
			return map[string]any{"cniVersion": "1.0.0", "type": "ptp", "ipam": e.hostLocal("10.2.0.0/24")}
		}},
		"macvlan": {link: "macvlan", needs: needs("macvlan"), conf: func(e env) any {
			e.veth("up0", "up1")
			return map[string]any{"cniVersion": "1.0.0", "type": "macvlan", "master": "up0", "mode": "bridge", "ipam": e.hostLocal("10.2.0.0/24")}
		}},
		"ipvlan": {link: "ipvlan", needs: needs("ipvlan"), conf: func(e env) any {
			e.veth("up0", "up1")
			return map[string]any{"cniVersion": "1.0.0", "type": "ipvlan", "master": "up0", "ipam": e.hostLocal("10.2.0.0/24")}
		}},
		"vlan": {link: "vlan", needs: needs("vlan"), conf: func(e env) any {
			e.veth("up0", "up1")
			return map[string]any{"cniVersion": "1.0.0", "type": "vlan", "master": "up0", "vlanId": 5, "ipam": e.hostLocal("10.2.0.0/24")}
		}},
		"dummy": {link: "dummy", needs: needs("dummy"), conf: func(e env) any {
			return map[string]any{"cniVersion": "1.0.0", "type": "dummy", "ipam": e.hostLocal("10.2.0.0/24")}
		}},
		"static": {
			link: "veth", selection: `,"ips":["10.2.0.77/24","fd02::77/64"],"mac":"02:00:00:00:00:77"`,
			conf: func(e env) any {
				conf := e.bridge("n", "br1")
				conf["ipam"] = map[string]any{"type": "static"}
				conf["capabilities"] = map[string]bool{"ips": true, "mac": true}
				return conf
			},
			check: func(e env, l kernel.Link) {
				for _, want := range []string{"10.2.0.77/24", "fd02::77/64"} {
					assert.Contains(e.t, l.Addrs, netip.MustParsePrefix(want))
				}
				assert.Equal(e.t, "02:00:00:00:00:77", fmt.Sprint(l.MAC))
			},
		},
		"tuning": {link: "veth", conf: func(e env) any {
			return map[string]any{"cniVersion": "1.0.0", "plugins": []any{
				e.bridge("n", "br1", "10.2.0.0/24"),
				map[string]any{"type": "tuning", "mtu": 1400, "dataDir": e.dir + "/tuning"},
			}}
		}, check: func(e env, l kernel.Link) {
			assert.Equal(e.t, 1400, l.MTU)
		}},
		"bandwidth": {
			link: "veth", needs: needs("ifb"), selection: `,"bandwidth":{"ingressRate":1000000,"ingressBurst":1000000,"egressRate":1000000,"egressBurst":1000000}`,
			conf: func(e env) any {
				return map[string]any{"cniVersion": "1.0.0", "plugins": []any{
					e.bridge("n", "br1", "10.2.0.0/24"),
					map[string]any{"type": "bandwidth", "capabilities": map[string]bool{"bandwidth": true}},
				}}
			},
			check: func(e env, _ kernel.Link) {
				links, err := e.host.Links()
				require.NoError(e.t, err)
				assert.True(e.t, slices.ContainsFunc(links, func(l kernel.Link) bool { return l.Kind == "ifb" }), "no ifb link on the host")
			},
		},
		"portmap": {
			link: "veth", selection: `,"portMappings":[{"hostPort":8080,"containerPort":80}]`,
			needs: func(e env) {
				// Probe for nftables by creating a table.
				if out, err := exec.CommandContext(e.t.Context(), "nft", "add", "table", "ip", "weftprobe").CombinedOutput(); err != nil {
					skip(e.t, "nft cannot make a table here: %v %s", err, out)
				}
			},
			conf: func(e env) any {
				return map[string]any{"cniVersion": "1.0.0", "plugins": []any{
					e.bridge("n", "br1", "10.2.0.0/24"),
					map[string]any{"type": "portmap", "backend": "nftables", "capabilities": map[string]bool{"portMappings": true}},
				}}
			},
			check: func(e env, _ kernel.Link) {
				out, err := exec.CommandContext(e.t.Context(), "nft", "list", "ruleset").CombinedOutput()
				require.NoError(e.t, err, "%s", out)
				assert.Contains(e.t, string(out), "8080", "no rule for port 8080")
			},
		},
		"host-device": {link: "veth", conf: func(e env) any {
			e.veth("hd0", "hd1")
			return map[string]any{"cniVersion": "1.0.0", "type": "host-device", "device": "hd0", "ipam": e.hostLocal("10.2.0.0/24")}
		}, check: func(e env, _ kernel.Link) {
			e.t.Cleanup(func() {
				links, err := e.host.Links()
				require.NoError(e.t, err)
				assert.True(e.t, slices.ContainsFunc(links, func(l kernel.Link) bool { return l.Name == "hd0" }), "hd0 did not return to the host")
			})
		}},
		"loopback": {conf: func(env) any {
			return map[string]any{"cniVersion": "1.0.0", "type": "loopback"}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			e := env{newReal(t), t}
			if c.needs != nil {
				c.needs(e)
			}
			e.nad("default", "neta", c.conf(e))
			e.pod(networks, `[{"name":"neta"`+c.selection+`}]`)

			e.ok("ADD")
			l, found := e.link("net1")
			if c.link != "" {
				require.True(t, found, "net1 is missing")
				assert.Equal(t, c.link, l.Kind)
				assert.NotEmpty(t, l.Addrs)
			}
			if c.check != nil {
				c.check(e, l)
			}

			e.ok("CHECK")
			e.ok("DEL")
			e.wantGone()
		})
	}
}

// skip skips a test that lacks a tool, or fails it in CI.
func skip(t *testing.T, format string, args ...any) {
	t.Helper()
	if os.Getenv("WEFT_CI") != "" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// veth creates a veth pair on the host for the duration of the test.
func (f *realFixture) veth(name, peer string) {
	f.t.Helper()
	if err := f.host.AddVeth(name, f.host, peer); err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = f.host.RemoveLink(name) })
	for _, l := range []string{name, peer} {
		if err := f.host.SetUp(l, true); err != nil {
			f.t.Fatal(err)
		}
	}
}
