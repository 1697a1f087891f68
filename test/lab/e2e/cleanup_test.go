// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab/build"
)

// vendorPlugin takes an address for each sandbox. While /tmp/down-NAME exists, it then runs %s, also instead of a DEL.
const vendorPlugin = `#!/bin/sh
ulimit -c 0
if [ ! -e /tmp/down-${0##*/} ]; then exec /opt/cni/bin/bridge; fi
if [ $CNI_COMMAND = ADD ]; then /opt/cni/bin/host-local >/dev/null; fi
%s
`

// The kubelet retries these pods in real time, for longer than Weft waits for a plugin.
func TestCleanupOfRetryingPods(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t).onOwnNode()
	tryLater := fmt.Sprintf(vendorPlugin, `echo '{"code":11,"msg":"the daemon does not answer"}'; exit 1`)
	plugins := map[string]string{
		"brief":   tryLater,
		"later":   tryLater,
		"crashes": fmt.Sprintf(vendorPlugin, "kill -SEGV $$"),
		"empty":   "",
	}
	pods := map[string]*corev1.Pod{}
	for i, name := range slices.Sorted(maps.Keys(plugins)) {
		r.write("/opt/cni/bin/"+name, plugins[name])
		r.shell(fmt.Sprintf("chmod 755 /opt/cni/bin/%[1]s; touch /tmp/down-%[1]s", name))
		r.nad(name, fmt.Sprintf(`{"cniVersion":"1.0.0","type":%q,"bridge":"e2e0","ipam":{"type":"host-local","subnet":"10.60.%d.0/24"}}`, name, i))
		pods[name] = r.create(name, name)
	}
	addresses := func(network string) int {
		return len(strings.Fields(r.glob("/var/lib/cni/networks/" + network + "/10.*")))
	}
	abandoned := func(pod string) int {
		return strings.Count(r.shell("cat "+stateDir+"/abandoned.log || :"), "/"+pod+", sandbox")
	}

	r.wait("several attempts during a short outage", func() error {
		if n := addresses("brief"); n < 5 {
			return fmt.Errorf("%d addresses are taken", n)
		}
		return nil
	})
	r.shell("rm /tmp/down-brief")
	r.running("brief")
	r.step("the short outage has ended")

	eventually.Within(t, 10*time.Minute, "the later sandboxes to be abandoned", func() error {
		if later, crashes := abandoned("later"), abandoned("crashes"); min(later, crashes) < 5 {
			return fmt.Errorf("%d and %d are abandoned", later, crashes)
		}
		return nil
	})

	// Only a pod's first record may grow old.
	for name, limit := range map[string]time.Duration{
		"later":   6 * time.Minute,
		"crashes": 6 * time.Minute,
		"empty":   90 * time.Second, // the manual says "about a minute" for a plugin that cannot be executed
	} {
		ages := r.recordAges(pods[name])
		r.step("pod %s has %d records, and %d abandoned sandboxes", name, len(ages), abandoned(name))
		old := slices.DeleteFunc(ages, func(age time.Duration) bool { return age < limit })
		assert.LessOrEqual(t, len(old), 1, "records of pod %s that are over %s old", name, limit)
	}
	assert.LessOrEqual(t, len(r.recordAges(pods["empty"])), 5, "records of a plugin that cannot be executed")
	assert.Equal(t, 1, addresses("brief"), "addresses after the short outage")
	assert.Zero(t, abandoned("brief"))
}

// recordAges returns the time since each of a pod's recorded ADDs began.
func (r *rig) recordAges(pod *corev1.Pod) (ages []time.Duration) {
	r.t.Helper()
	intents := r.shell("head -qn1 " + stateDir + "/attachments/*.jsonl | grep " + string(pod.UID) + " || :")
	for line := range strings.Lines(intents) {
		var intent struct{ Body struct{ Time time.Time } }
		r.must(json.Unmarshal([]byte(line), &intent))
		require.NotZero(r.t, intent.Body.Time, line)
		ages = append(ages, time.Since(intent.Body.Time))
	}
	return ages
}

// The kubelet sends a second DEL when it removes a stopped sandbox, and that one finds no record.
func TestCleanupOnAFullDisk(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t).onOwnNode()
	r.useSmallStateDisk()
	r.nad("data", dataConfig)
	r.installPlugin(r.multusBinaries().Path("multus"), "multus")

	for _, lack := range shortages() {
		r.startWithMultus("old")
		r.create("new", "data")
		r.running("new")

		for _, name := range []string{"old", "new"} {
			r.fillDisk(lack)
			r.stop(name)
			r.fillDisk(lack)
		}
		r.wait("the pods' links and addresses to be released", func() error { return r.leftovers() })
		r.wait("the kubelet to remove the sandboxes", func() error {
			if left := r.shell(`ctr --namespace=k8s.io containers list --quiet 'labels."io.kubernetes.pod.namespace"==` + r.ns + "'"); left != "" {
				return errors.New(left)
			}
			return nil
		})
		r.step("deleted both pods without free %s", lack.name)

		r.makeRoom()
		assert.Empty(t, r.glob(multusDir+"/[0-9a-f]* "+multusDir+"/results/* "+stateDir+"/sweep/*"))
	}
}

// startWithMultus starts a pod with the primary network and dataConfig through the real Multus, and then returns the node
// to Weft.
func (r *rig) startWithMultus(name string) {
	r.t.Helper()
	const first = "/etc/cni/net.d/00-a.conf"
	primary := r.shell("cat /etc/cni/net.d/10-*")
	secondary := strings.Replace(dataConfig, "{", `{"name":"data",`, 1)
	r.write(first, fmt.Sprintf(`{"cniVersion":"1.0.0","name":"multus","type":"multus","delegates":[%s,%s]}`, primary, secondary))

	r.create(name, "")
	pod := r.running(name)
	require.Contains(r.t, r.links(pod), "net1")
	require.Empty(r.t, r.recordAges(pod), "Weft must have no record of the pod")
	r.shell("rm " + first)
}

// stop deletes a pod with a grace period. Unlike remove, it returns only once the kubelet has stopped the sandbox.
func (r *rig) stop(name string) {
	r.t.Helper()
	r.kubectl("delete", "pod", name, "--grace-period=1", "--timeout="+r.timeout.String())
}

const (
	leasedOnData = `{"cniVersion":"1.0.0","type":"macvlan","master":"data","capabilities":{"ips":true},"ipam":{"type":"weft-ipam","range":"%s"}}`
	fixedAndFree = `[{"name":"lan","ips":["10.61.0.50/24"]},{"name":"free"}]`
)

func TestCleanupOfLostSandboxes(t *testing.T) {
	needs(t, muchTime)
	cluster := newRig(t)
	cluster.with("ipam")
	cluster.agentReady()
	cluster.nad("lan", fmt.Sprintf(leasedOnData, "10.61.0.0/24"))
	cluster.nad("free", fmt.Sprintf(leasedOnData, "10.62.0.0/24"))
	cluster.nad("single", fmt.Sprintf(leasedOnData, "10.63.0.7-10.63.0.7/24"))
	cluster.create("peer", "lan,free")
	peer := cluster.running("peer")

	r := cluster.onOwnNode()
	r.create("fixed", fixedAndFree)
	r.create("single", "single")
	r.create("free", "free")
	r.running("fixed", "single", "free")

	for _, serving := range []bool{true, false} {
		before := map[string]map[string]link{}
		namespaces := map[string]string{}
		for _, name := range []string{"fixed", "single", "free"} {
			before[name] = r.links(r.get(name))
			namespaces[name] = r.namespaceWith(r.get(name).Status.PodIP)
		}
		kept := r.address(r.get("fixed"), "net2", "10.62.0.")

		lost := r.loseSandboxes(serving)
		lost.restart()

		for name, taken := range map[string]string{"fixed": "net1", "single": "net1", "free": ""} {
			now := r.linksIn(r.awaitNewSandbox(name, namespaces[name]))
			old := r.linksIn(namespaces[name])
			for ifName, was := range before[name] {
				if ifName == taken {
					assert.Equal(t, was.global(), now[ifName].global(), "%s of the new sandbox of %s", ifName, name)
					assert.NotContains(t, old, ifName, "the lost sandbox of %s", name)
				} else {
					assert.Equal(t, was.global(), old[ifName].global(), "%s of the lost sandbox of %s", ifName, name)
				}
			}
		}
		cluster.inNetwork(peer, "busybox", "ping", "-c1", "-W5", "10.61.0.50")
		cluster.inNetwork(peer, "busybox", "ping", "-c1", "-W5", kept)
		r.step("the new sandboxes run; the lost ones still serve: %t", serving)
		lost.end()
	}

	// As the uninstall script of k3s does. The new cluster's pod has another name and UID.
	lost := r.loseSandboxes(false)
	lost.end()
	r.shell("rm -rf /var/lib/cni/*")
	r.remove("fixed", "single", "free")
	r.create("reinstalled", fixedAndFree)
	lost.restart()
	assert.Equal(t, "10.61.0.50", r.address(r.running("reinstalled"), "net1", "10.61.0."))
	cluster.inNetwork(peer, "busybox", "ping", "-c1", "-W5", "10.61.0.50")
}

// namespaceWith returns the name of the node's network namespace that has a primary address, or "".
func (r *rig) namespaceWith(address string) string {
	r.t.Helper()
	return strings.TrimSpace(r.shell(`for ns in $(ls /run/netns); do ip -n $ns address | grep -qF " ` + address + `/" && echo $ns; done; :`))
}

func (r *rig) linksIn(namespace string) map[string]link {
	r.t.Helper()
	return decodeLinks(r.t, r.shell("ip -n "+namespace+" -json -details address"))
}

// awaitNewSandbox waits until a pod runs in another network namespace than former, and returns its name.
func (r *rig) awaitNewSandbox(name, former string) (namespace string) {
	r.t.Helper()
	r.wait("a new sandbox of pod "+name, func() error {
		namespace = r.namespaceWith(r.running(name).Status.PodIP)
		if namespace == former || namespace == "" {
			return errors.New("last event: " + r.lastEvent(name))
		}
		return nil
	})
	return namespace
}

// After a rollback, the previous release must delete a pod whose record this one has rebuilt.
func TestCleanupOfARebuiltRecordByThePreviousRelease(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t).onOwnNode()
	old, err := r.builder().Release(t.Context(), build.PreviousRelease)
	require.NoError(t, err)
	r.nad("data", dataConfig)
	r.create("damaged", "data")
	pod := r.running("damaged")

	record := stateDir + "/attachments/" + r.sandboxOf(pod) + "-eth0.jsonl"
	r.shell("sed -i '$s/phase/Xhase/' " + record)
	r.write("/tmp/gc.json", r.pluginConf())
	r.shell("CNI_COMMAND=GC CNI_PATH=/opt/cni/bin /opt/cni/bin/weft-cni </tmp/gc.json")
	require.Contains(t, r.file(record), `"formerBoot"`)
	r.hasNetworks(r.get("damaged"), 1)

	r.stopAgent() // it would install its own weft-cni again
	r.installPlugin(old.Path("weft-cni"), "weft-cni")
	r.stop("damaged")

	assert.Len(t, strings.Fields(r.glob(stateDir+"/quarantine/*.jsonl")), 1, "only the damaged record may be in the quarantine")
	r.shell("rm -r " + stateDir + "/quarantine")
	r.wait("the pod's links and addresses to be released", func() error { return r.leftovers() })
}
