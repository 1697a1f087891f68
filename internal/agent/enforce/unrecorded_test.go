// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package enforce_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/record"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/journal"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
)

// multusPod returns a pod with the files and the network-status that Multus leaves for net1 on the network lan.
func multusPod(t *testing.T) *pod {
	t.Helper()
	p := newNode(t).newPod("a")
	p.cacheResult(p.containerID(), p.netns.Path())
	require.NoError(t, os.WriteFile(p.multusFile(), encode([]map[string]any{
		{"Name": "primary", "Bytes": []byte(`{"cniVersion":"1.0.0","name":"primary","type":"ptp"}`)},
		{"Name": "default/lan", "Bytes": []byte(`{"cniVersion":"1.0.0","name":"lan","type":"macvlan"}`)},
	}), 0o600))

	p.setStatus(`[{"name":"primary","interface":"eth0","default":true},{"name":"default/lan","interface":"net1"}]`)
	p.putPolicy("deny", "lan", denyAll)
	return p
}

func (p *pod) multusFile() string { return filepath.Join(p.multusDir, p.containerID()) }

func (p *pod) setStatus(status string) {
	p.change(func(pod *corev1.Pod) { pod.Annotations = map[string]string{plan.StatusAnnotation: status} })
}

// cacheResult writes the runtime's result of an ADD for the pod.
func (p *pod) cacheResult(containerID, netns string) {
	p.t.Helper()
	require.NoError(p.t, os.WriteFile(filepath.Join(p.resultsDir, "multus-"+containerID+"-eth0"), encode(map[string]any{
		"kind":        "cniCacheV1",
		"containerId": containerID,
		"ifName":      "eth0",
		"netns":       netns,
		"cniArgs":     [][]string{{"K8S_POD_UID", p.uid()}},
		"config":      []byte(`{"cniVersion":"1.0.0","name":"multus","type":"multus-shim"}`),
	}), 0o600))
}

func TestWhichPodsOfMultusAreFiltered(t *testing.T) {
	net1 := []string{"net1"}
	for name, c := range map[string]struct {
		prepare func(*pod)
		want    []string
	}{
		"a running pod": {
			prepare: func(*pod) {},
			want:    net1,
		},
		"its owner has emptied network-status": {
			prepare: func(p *pod) { p.setStatus("[]") },
			want:    net1,
		},
		"its owner has named another network in network-status": {
			prepare: func(p *pod) { p.setStatus(`[{"name":"default/other","interface":"net1"}]`) },
			want:    net1,
		},
		"the cache of Multus is lost": {
			prepare: func(p *pod) { require.NoError(p.t, os.Remove(p.multusFile())) },
			want:    net1,
		},
		"only network-status lists a second link": {
			prepare: func(p *pod) { p.setStatus(`[{"name":"default/lan","interface":"net2"}]`) },
			want:    []string{"net1", "net2"},
		},
		"the runtime also has the result of an earlier sandbox": {
			prepare: func(p *pod) { p.cacheResult("earlier", kerneltest.Netns(p.t).Path()) },
			want:    net1,
		},
		"the namespace lacks the pod's address, and so is another pod's": {
			prepare: func(p *pod) { p.change(func(pod *corev1.Pod) { pod.Status.PodIP = "10.1.0.5" }) },
		},
		"a pod that has ended": {
			prepare: func(p *pod) { p.change(func(pod *corev1.Pod) { pod.Status.Phase = corev1.PodSucceeded }) },
		},
		"a pod in the host's namespace": {
			prepare: func(p *pod) { p.change(func(pod *corev1.Pod) { pod.Spec.HostNetwork = true }) },
		},
		"a record overrides the caches": {
			prepare: func(p *pod) { p.record(record.Body{}, attached("default/lan", "net2")) },
			want:    []string{"net2"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := multusPod(t)
			c.prepare(p)

			a := p.start()
			p.settle()

			assert.Equal(t, c.want, p.filtered())
			assert.Empty(t, a.Faults())
		})
	}
}

func TestPodOfMultusIsFoundOnceItHasItsAddress(t *testing.T) {
	p := multusPod(t)
	p.change(func(pod *corev1.Pod) { pod.Status.PodIP = "10.1.0.5" })
	p.start()
	p.settle()

	p.change(func(pod *corev1.Pod) { pod.Status.PodIP = podIP })

	p.awaitFiltered("net1")
}

func TestPodIsFilteredIfMultusAttachesItsNextSandbox(t *testing.T) {
	p := multusPod(t)
	p.record(record.Body{}, attached("default/lan", "net2"))
	a := p.start()
	p.awaitFiltered("net2")

	p.journal(func(rec *journal.Record) { require.NoError(t, rec.Forget()) })
	eventually.True(t, "the end of the record", func() bool { return len(a.Records.Sandboxes()) == 0 })
	p.setStatus(`[{"name":"default/lan","interface":"net1"}]`)

	p.awaitFiltered("net1")
}

func TestPodOfMultusLosesItsFilterWithTheLastPolicy(t *testing.T) {
	p := multusPod(t)
	p.setStatus("[]") // only the agent still knows that the pod has a link
	p.start()
	p.awaitFiltered("net1")

	p.deletePolicy("deny")

	p.awaitFiltered()
}

func TestPodOfMultusLosesTheFilterOfAnEarlierAgent(t *testing.T) {
	p := multusPod(t)
	first := p.start()
	p.awaitFiltered("net1")
	first.stop()
	p.deletePolicy("deny")

	p.start()

	p.awaitFiltered()
}

func TestPodWhoseNamespaceIsUnknownIsReported(t *testing.T) {
	t.Parallel() // the fault is reported only after five seconds
	const status = `[{"name":"default/lan","interface":"net1"}]`
	ended, a := filteredPod(t)
	ended.setStatus(status)
	ended.journal(func(rec *journal.Record) { require.NoError(t, rec.Forget()) })
	ended.settle()

	ended.newPod("unknown").setStatus(status)

	eventually.True(t, "a fault", func() bool { return len(a.Faults()) > 0 })
	for _, f := range a.Faults() {
		assert.Equal(t, "unknown", f.Pod.Name, "want no fault for a pod whose status lags behind its DEL")
		assert.ErrorContains(t, f, "default/deny selects it, but the pod was attached without Weft")
	}
}
