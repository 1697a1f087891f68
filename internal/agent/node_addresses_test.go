// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDoctorFindsAPodsAddressOnAStackedLink(t *testing.T) {
	r := newPolicyRig(t)
	r.onHost("ip link property add dev lan0 altname data; ip link add shim link lan0 type macvlan; ip address add 10.9.0.1/24 dev shim")
	r.server.Apply(r.nad("lan", json.RawMessage(`{"cniVersion":"1.0.0","type":"macvlan","master":"data"}`)))
	r.server.Apply(multusPod)
	r.startInPod()
	r.awaitOutput(false, "doctor --cluster", "10.9.0.1 is also the address of node n1, on its link shim")
}

// cpu returns the CPU time of the agent's threads.
func (p *process) cpu(t testing.TB) (total time.Duration) {
	t.Helper()
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.cmd.Process.Pid))
	for _, file := range files {
		text, _ := os.ReadFile(file) // the thread may have ended
		var ns time.Duration
		fmt.Sscan(string(text), &ns)
		total += ns
	}
	if total == 0 {
		t.Fatal("the kernel reports no CPU time for the agent")
	}
	return total
}

// BenchmarkIdleAgent measures a minute of an agent without pods, beside 250 links and 5,000 addresses. With
// -baseline, an agent of that release runs at the same time. The target is 10% more CPU time than the previous release.
func BenchmarkIdleAgent(b *testing.B) {
	rigs := []*policyRig{{lossRig: &lossRig{rig: newRig(b)}}}
	if *baseline != "" {
		rigs = append(rigs, &policyRig{lossRig: &lossRig{rig: newRig(b)}})
		rigs[1].weft = *baseline
	}

	var batch strings.Builder
	for i := range 125 {
		fmt.Fprintf(&batch, "link add idle%d group 9 type veth peer name peer%[1]d\n", i)
	}
	for i := range 5000 {
		fmt.Fprintf(&batch, "address add 10.96.%d.%d/32 dev idle0\n", i/250, i%250)
	}
	file := filepath.Join(b.TempDir(), "batch")
	rigs[0].write(file, batch.String())
	rigs[0].run("ip", "-batch", file)
	defer rigs[0].onHost("ip link delete group 9")

	for _, r := range rigs {
		r.config["log"] = map[string]any{"level": "info"}
		r.startInPod()
	}
	time.Sleep(15 * time.Second) // lets the agents finish starting

	var used [2]time.Duration
	for i, r := range rigs {
		used[i] -= r.agent.cpu(b)
	}
	for b.Loop() {
		time.Sleep(time.Minute) // the time that is measured
	}
	for i, r := range rigs {
		used[i] += r.agent.cpu(b)
	}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(used[0].Seconds()*1000/float64(b.N), "CPU-ms/minute")
	if *baseline != "" {
		b.ReportMetric(used[0].Seconds()/used[1].Seconds(), "of-baseline")
	}
}
