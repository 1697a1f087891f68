// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/planner/plannertest"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// CNI_ARGS of sandboxes. The stand-in for the agent knows only the pod with the UID uid-1.
const (
	samePod    = "CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod-a;K8S_POD_UID=uid-1"
	withoutUID = "CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod-a"
)

const (
	fixedAddresses = `[{"name":"wide","ips":["10.4.0.50/24","fd04::50/64"]},{"name":"spare"}]`
	cachedResult   = "/var/lib/cni/results/multus-cni-network-cid1-eth0"
)

// lostFixture has a first sandbox, cid1, that will get no DEL. Its interfaces are real.
type lostFixture struct {
	*realFixture
	agent  *plannertest.Agent
	second *kernel.Netns // the namespace of the next sandbox, cid2
}

// newLost attaches the first sandbox. The networks one and two have one address each, and wide and spare have many.
func newLost(t *testing.T, asked, args string) *lostFixture {
	t.Helper()
	f := &lostFixture{realFixture: newReal(t), second: kerneltest.Netns(t)}
	f.conf["delegates"] = []any{f.bridge("defnet", "br0", "10.1.0.0/24")}
	f.agent = f.startIPAM(asked)
	for name, ranges := range map[string]string{
		"one":   `[{"range":"10.2.0.7-10.2.0.7/24"}]`,
		"two":   `[{"range":"10.3.0.7-10.3.0.7/24"}]`,
		"wide":  `[{"range":"10.4.0.0/24"},{"range":"fd04::/64"}]`,
		"spare": `[{"range":"10.5.0.0/24"}]`,
	} {
		conf := f.bridge(name, "br-"+name)
		conf["isGateway"] = false
		conf["capabilities"] = map[string]bool{"ips": true}
		conf["ipam"] = json.RawMessage(`{"type":"weft-ipam","ipRanges":` + ranges + `}`)
		f.agent.Network(name, f.json(conf))
	}

	// The tests have their own mount namespace.
	require.NoError(t, syscall.Mount("tmpfs", "/var/lib", "tmpfs", 0, ""))
	t.Cleanup(func() { _ = syscall.Unmount("/var/lib", syscall.MNT_DETACH) })
	f.write(cachedResult, "{}")

	// The test keeps the namespace open, as a container does, so that it can remove the path alone.
	f.netns = kerneltest.RemovableNetns(t)
	ns, err := kernel.OpenNetns(f.netns)
	require.NoError(t, err)
	t.Cleanup(func() { _ = ns.Close() })
	f.ns = ns
	f.ok("ADD", args)
	return f
}

func (f *lostFixture) addSecond() answer {
	f.t.Helper()
	return f.run("ADD", "CNI_CONTAINERID=cid2", "CNI_NETNS="+f.second.Path(), samePod)
}

// rewriteFirst changes the intent of the first sandbox.
func (f *lostFixture) rewriteFirst(change func(*journal.Intent, *record.Body)) {
	f.t.Helper()
	f.rewrite("cid1-eth0", func(st *journal.State) {
		in := &st.Intents[0]
		var body record.Body
		require.NoError(f.t, json.Unmarshal(in.Body, &body))
		change(in, &body)
		in.Body = json.RawMessage(f.json(body))
	})
}

// giveFirstToAnotherPod makes the first sandbox that of a deleted pod with the same name.
func (f *lostFixture) giveFirstToAnotherPod() {
	f.rewriteFirst(func(_ *journal.Intent, body *record.Body) {
		body.Sandbox.Args = "K8S_POD_NAMESPACE=default;K8S_POD_NAME=pod-a;K8S_POD_UID=uid-0"
	})
}

func (f *lostFixture) removeCache() { require.NoError(f.t, os.RemoveAll("/var/lib/cni")) }

// addressesIn returns the global addresses of a namespace, by link.
func addressesIn(t *testing.T, ns *kernel.Netns) map[string][]netip.Prefix {
	t.Helper()
	links, err := ns.Links()
	require.NoError(t, err)
	all := map[string][]netip.Prefix{}
	for _, l := range links {
		if global := slices.DeleteFunc(l.Addrs, func(p netip.Prefix) bool { return !p.Addr().IsGlobalUnicast() }); len(global) > 0 {
			all[l.Name] = global
		}
	}
	return all
}

// The containers of the first sandbox may still serve.
func TestSuccessorTakesOnlyTheAddressesThatItNeeds(t *testing.T) {
	for name, c := range map[string]struct {
		asked string
		taken []string
	}{
		"fixed addresses":        {fixedAddresses, []string{"net1"}},
		"a full range":           {"spare,one", []string{"net2"}},
		"two full ranges":        {"one,spare,two", []string{"net1", "net3"}},
		"no address that it has": {"spare", nil},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLost(t, c.asked, samePod)
			want := addressesIn(t, f.ns)

			a := f.addSecond()

			require.Zero(t, a.status, a.stdout)
			for _, link := range c.taken {
				assert.Equal(t, want[link], addressesIn(t, f.second)[link], "the successor's %s", link)
				delete(want, link)
			}
			assert.Equal(t, want, addressesIn(t, f.ns), "the addresses of the first sandbox")

			f.ok("DEL")
			f.ok("DEL", "CNI_CONTAINERID=cid2")
			f.wantLeased(f.agent)
			f.wantGone()
		})
	}
}

func TestPodGetsTheAddressOfADeadSandbox(t *testing.T) {
	for name, c := range map[string]struct {
		asked string
		end   func(*lostFixture)
	}{
		"a reinstall, with fixed addresses": {fixedAddresses, func(f *lostFixture) { f.giveFirstToAnotherPod(); f.removeCache() }},
		"a reinstall, with a full range":    {"one,spare", func(f *lostFixture) { f.giveFirstToAnotherPod(); f.removeCache() }},
		"its own sandbox, which is cached":  {fixedAddresses, func(*lostFixture) {}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLost(t, c.asked, samePod)
			before := addressesIn(t, f.ns)
			for link := range before {
				require.NoError(t, f.ns.RemoveLink(link))
			}
			f.removeNetns()
			c.end(f)

			a := f.addSecond()

			require.Zero(t, a.status, a.stdout)
			assert.Equal(t, before["net1"], addressesIn(t, f.second)["net1"])
			assert.NoFileExists(t, f.record(), "the sweep must undo the dead sandbox")
			f.ok("DEL", "CNI_CONTAINERID=cid2")
			f.wantLeased(f.agent)
			f.wantGone()
		})
	}
}

// The firewall plugin finds its rules by address alone, so a late DEL would remove those of the new pod.
func TestDeadSandboxGetsItsDelBeforeItsAddressIsUsedAgain(t *testing.T) {
	f := newLost(t, "one", samePod)
	f.script("chained", `echo $CNI_COMMAND $CNI_CONTAINERID >>chained-calls; [ $CNI_COMMAND != ADD ] || echo '{"cniVersion":"1.0.0"}'`)
	f.ok("DEL")
	f.wantLeased(f.agent)
	f.agent.Network("one", `{"cniVersion":"1.0.0","name":"one","plugins":[
		{"type":"bridge","bridge":"br-one","ipam":{"type":"weft-ipam","range":"10.2.0.7-10.2.0.7/24"}},{"type":"chained"}]}`)
	f.ok("ADD", samePod)
	f.removeNetns()

	a := f.addSecond()

	require.Zero(t, a.status, a.stdout)
	assert.Equal(t, "ADD cid1\nDEL cid1\nADD cid2\n", f.read(filepath.Join(f.dir, "chained-calls")))
}

// A pod on another node may wait for the addresses.
func TestAnyCallEndsADeadSandboxOnceAMinute(t *testing.T) {
	for name, c := range map[string]struct {
		asked string
		end   func(*lostFixture)
		ended bool
	}{
		"dead":                            {"one", func(f *lostFixture) { f.removeNetns(); f.removeCache() }, true},
		"the runtime still lists it":      {"one", func(f *lostFixture) { f.removeNetns() }, false},
		"its namespace exists":            {"one", func(f *lostFixture) { f.removeCache() }, false},
		"only host-local gave it address": {"", func(f *lostFixture) { f.removeNetns(); f.removeCache() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLost(t, c.asked, samePod)
			c.end(f)
			lastTurn := func(age time.Duration) {
				at := time.Now().Add(-age)
				require.NoError(t, os.Chtimes(filepath.Join(f.state, "boot"), at, at))
			}

			lastTurn(0)
			f.ok("DEL", "CNI_CONTAINERID=other")
			require.FileExists(t, f.record())

			lastTurn(time.Minute)
			f.ok("DEL", "CNI_CONTAINERID=other")

			assert.Equal(t, c.ended, len(f.recordKeys()) == 0)
			assert.Equal(t, c.ended || c.asked == "", len(f.agent.Leased(t)) == 0)
		})
	}
}

func TestSandboxKeepsItsAddressWithoutProofThatItIsLost(t *testing.T) {
	for name, c := range map[string]struct {
		args    string
		prepare func(*lostFixture)
	}{
		"a force-deleted pod of the same name": {samePod, func(f *lostFixture) {
			f.giveFirstToAnotherPod()
			f.removeCache()
		}},
		"only the namespace's path is gone": {samePod, func(f *lostFixture) {
			f.giveFirstToAnotherPod()
			f.removeNetns()
		}},
		"the runtime's cache is unreadable": {samePod, func(f *lostFixture) {
			f.giveFirstToAnotherPod()
			f.removeNetns()
			f.removeCache()
			f.write(filepath.Dir(cachedResult), "not a directory")
		}},
		"cri-dockerd's pause process has ended": {withoutUID, func(f *lostFixture) {
			f.removeNetns()
			f.removeCache()
		}},
		"the runtime ran it in other namespaces": {samePod, func(f *lostFixture) {
			f.rewriteFirst(func(_ *journal.Intent, body *record.Body) { body.Host = "other" })
			f.removeNetns()
			f.removeCache()
		}},
		"it began after the refused ADD": {samePod, func(f *lostFixture) {
			f.rewriteFirst(func(in *journal.Intent, _ *record.Body) { in.Time = time.Now().Add(time.Minute) })
		}},
		"its record was rebuilt": {samePod, func(f *lostFixture) { f.damageLastLine() }},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLost(t, fixedAddresses, c.args)
			before := addressesIn(t, f.ns)
			c.prepare(f)

			a := f.addSecond()

			assert.Contains(t, a.stdout, "address is in use")
			assert.Equal(t, before, addressesIn(t, f.ns), "the addresses of the first sandbox")
			f.wantLeased(f.agent, "net1", "net1", "net2")
		})
	}
}

func TestOtherFailuresOfASuccessorDisconnectNothing(t *testing.T) {
	for name, fail := range map[string]func(*lostFixture){
		"a missing NAD": func(f *lostFixture) { f.agent.Ask("one,typo") },
		"no agent": func(f *lostFixture) {
			f.conf["agentSocket"] = filepath.Join(f.dir, "no.sock")
			f.conf["timeout"] = "400ms"
		},
		"a plugin fails": func(f *lostFixture) {
			f.agent.Network("broken", `{"cniVersion":"1.0.0","type":"bridge","mtu":"1400"}`)
			f.agent.Ask("broken")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLost(t, "one", samePod)
			before := addressesIn(t, f.ns)
			fail(f)

			assert.NotZero(t, f.addSecond().status)
			assert.Equal(t, before, addressesIn(t, f.ns))
		})
	}
}

func TestAddressStaysWithASandboxWhosePluginFailsDel(t *testing.T) {
	f := newFixture(t)
	a := f.startIPAM("neta", "fail", failOn(11, "DEL"))
	f.ok("ADD")

	f.wantError("ADD", cnierr.TryLater, "no free address", "CNI_CONTAINERID=cid2")

	f.wantLeased(a, "net1")
	assert.True(t, f.decoded().Attachments[1].Pending())
}
