// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/statedir"
)

// A plugin whose daemon is down fails ADD and DEL for every sandbox that the kubelet tries.
func TestRemovedSandboxFreesItsLeaseWhileDelFails(t *testing.T) {
	f := newFixture(t)
	a := f.startIPAM("neta", "fail", failOn(11, "ADD", "DEL"))
	f.wantError("ADD", cnierr.TryLater, "broken")
	f.wantError("DEL", cnierr.TryLater, "broken")
	f.wantError("DEL", cnierr.TryLater, "broken")
	f.warns("reporting success", "DEL")
	sweep := func() {
		t.Helper()
		if err := os.Chtimes(filepath.Join(f.state, statedir.Sweep, "cid1-eth0"), time.Now(), time.Now()); err != nil {
			t.Fatal(err)
		}
		f.ok("DEL", "CNI_CONTAINERID=cid2")
	}
	sweep()
	f.wantLeased(a, "net1")
	if err := os.Remove(f.netns); err != nil {
		t.Fatal(err)
	}
	sweep()
	f.wantLeased(a)
	if !f.decoded().Attachments[1].Pending() {
		t.Error("the plugin's DEL is no longer retried")
	}
}

// attempts is the number of sandboxes that retryPod starts.
const attempts = 4

// retryPod makes the calls of containerd for a pod that cannot start: each ADD is followed by one DEL.
func (f *fixture) retryPod() {
	f.t.Helper()
	for i := range attempts {
		id := fmt.Sprint("CNI_CONTAINERID=try", i)
		require.NotZero(f.t, f.run("ADD", id).status, "the pod must not start")
		f.run("DEL", id)
	}
}

// sweepAfter makes every record older by d, and lets the sweep try each as often as an early abandonment needs.
func (f *fixture) sweepAfter(d time.Duration) {
	f.t.Helper()
	for _, key := range f.recordKeys() {
		f.rewrite(key, func(st *journal.State) {
			for i := range st.Phases {
				st.Phases[i].Time = st.Phases[i].Time.Add(-d)
			}
		})
	}

	for range 2 {
		for _, mark := range f.files(filepath.Join(f.state, statedir.Sweep)) {
			require.NoError(f.t, os.Chtimes(filepath.Join(f.state, statedir.Sweep, mark), time.Now(), time.Now()))
		}
		f.ok("DEL", "CNI_CONTAINERID=other")
	}
}

func (f *fixture) recordKeys() []journal.Key {
	f.t.Helper()
	keys, err := journal.List(filepath.Dir(f.record()))
	require.NoError(f.t, err)
	return keys
}

// newOutage returns a fixture whose plugin takes an address for each sandbox. While the file "outage" exists, it then
// runs onAdd, and its DEL runs onDel instead of releasing the address.
func newOutage(t *testing.T, onAdd, onDel string) *fixture {
	t.Helper()
	f := newFixture(t)
	f.write(filepath.Join(f.dir, "outage"), "")
	f.script("vendor", fmt.Sprintf(`ulimit -c 0
answer() { echo '{"code":'$1',"msg":"the daemon does not answer"}'; exit 1; }
case $CNI_COMMAND in
ADD) touch hold/$CNI_CONTAINERID; %s;;
DEL) [ ! -e outage ] || %s; rm -f hold/$CNI_CONTAINERID;;
esac`, onAdd, onDel))
	f.nad("default", "neta", `{"cniVersion":"1.0.0","type":"vendor"}`)
	f.pod(networks, "neta")
	return f
}

// outages returns the ways in which a plugin that may recover fails ADD and DEL.
func outages() map[string][2]string {
	return map[string][2]string{
		"code 11":           {"answer 11", "answer 11"},
		"code 999":          {"answer 999", "answer 999"},
		"code 11 after 999": {"answer 999", "answer 11"},
		"999 after code 11": {"answer 11", "answer 999"},
		"SIGSEGV":           {"kill -SEGV $$", "kill -SEGV $$"},
		"SIGABRT":           {"kill -ABRT $$", "kill -ABRT $$"},
	}
}

func TestShortOutageLeaksNoAddress(t *testing.T) {
	for name, fails := range outages() {
		t.Run(name, func(t *testing.T) {
			f := newOutage(t, fails[0], fails[1])
			f.retryPod()
			f.sweepAfter(4 * time.Minute)
			require.Len(t, f.files(f.hold), attempts)

			require.NoError(t, os.Remove(filepath.Join(f.dir, "outage")))
			f.sweepAfter(time.Hour)

			f.wantClean()
		})
	}
}

func TestLongOutageLeavesThePodsFirstRecord(t *testing.T) {
	for name, fails := range outages() {
		t.Run(name, func(t *testing.T) {
			f := newOutage(t, fails[0], fails[1])
			f.retryPod()

			f.sweepAfter(5 * time.Minute)

			assert.Equal(t, []journal.Key{"try0-eth0"}, f.recordKeys())
			log, err := os.ReadFile(filepath.Join(f.state, "abandoned.log"))
			require.NoError(t, err)
			assert.Contains(t, string(log), "sandbox try1-eth0")
		})
	}
}

// A quiet node does not retry the first outage's sandboxes until the second outage makes other pods fail.
func TestTwoShortOutagesLeakNoAddress(t *testing.T) {
	f := newOutage(t, "answer 999", "answer 999")
	outage := filepath.Join(f.dir, "outage")
	f.retryPod()
	f.sweepAfter(time.Minute)

	// The pod has started, and DEL fails again.
	f.script("vendor", `case $CNI_COMMAND in
ADD) echo '{"cniVersion":"1.0.0"}';;
DEL) [ ! -e outage ] || { echo '{"code":999,"msg":"the daemon does not answer"}'; exit 1; }; rm -f hold/$CNI_CONTAINERID;;
esac`)
	f.ok("ADD")
	f.sweepAfter(time.Hour)

	require.NoError(t, os.Remove(outage))
	f.sweepAfter(0)
	f.ok("DEL")

	f.wantClean()
}

// A plugin that was killed for memory may hold an address for every sandbox, and releases it once memory returns.
func TestKilledPluginKeepsEveryRecord(t *testing.T) {
	f := newOutage(t, "kill -KILL $$", "kill -KILL $$")
	f.retryPod()

	f.sweepAfter(time.Hour)

	assert.Len(t, f.recordKeys(), attempts)
}

func TestPluginThatCannotBeExecutedLeavesOneRecord(t *testing.T) {
	for name, content := range map[string]string{
		"empty":                 "",
		"another architecture":  "\x7fELF\x02\x01\x01",
		"a missing interpreter": "#!/no/such/shell\n",
	} {
		t.Run(name, func(t *testing.T) {
			f := newOutage(t, ":", ":")
			f.write(filepath.Join(f.conf["binDir"].(string), "vendor"), content)
			f.retryPod()

			f.sweepAfter(0)

			assert.Equal(t, []journal.Key{"try0-eth0"}, f.recordKeys())
		})
	}
}

func TestOnlyAFailedAddSweepsEightRecords(t *testing.T) {
	const due = 10
	for name, c := range map[string]struct {
		networks string
		swept    int
	}{
		"a healthy pod": {"", 4},
		"a failed ADD":  {"missing", 8},
	} {
		t.Run(name, func(t *testing.T) {
			f := newOutage(t, "answer 11", "answer 11")
			marks := filepath.Join(f.state, statedir.Sweep)
			for i := range due {
				f.run("ADD", fmt.Sprint("CNI_CONTAINERID=try", i))
			}
			require.NoError(t, os.Remove(filepath.Join(f.dir, "outage")))
			for i := range due {
				mark := filepath.Join(marks, fmt.Sprintf("try%d-eth0", i))
				require.NoError(t, os.Chtimes(mark, time.Now(), time.Now()))
			}
			f.pod(networks, c.networks)

			f.run("ADD")

			left := slices.DeleteFunc(f.recordKeys(), func(key journal.Key) bool { return key == "cid1-eth0" })
			assert.Len(t, left, due-c.swept)
		})
	}
}
