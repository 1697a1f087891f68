// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/realistic"
)

// The chart's defaults for the agent's memory.
const (
	defaultLimitMiB = 128
	defaultHeap     = "GOMEMLIMIT=100MiB"
)

func TestStickyPodsAndVMsStartAmongThousandsOfClaims(t *testing.T) {
	const claims, workloads = 5000, 30
	r := newIPAMRig(t, "weft-ipam")
	sticky := json.RawMessage(`{"type": "weft-ipam", "range": "10.9.0.0/24", "sticky": true}`)
	r.server.Apply(r.nad("pool", map[string]any{"cniVersion": "1.0.0", "type": "addressed", "ipam": sticky}))
	for i := range claims {
		r.server.PutObject(realistic.Claim("default", fmt.Sprint("old-", i), "other", "10.8.0.1/16"))
	}
	for i := range workloads {
		r.server.Apply(strings.ReplaceAll([]string{stickyPod, stickyVM}[i%2], "NAME", fmt.Sprint("db-", i)))
	}
	peak := realistic.WatchMemory(r.startReady(defaultHeap).cmd.Process.Pid)

	var adds sync.WaitGroup
	for i := range workloads {
		name := fmt.Sprint("db-", i)
		adds.Go(func() {
			if code, out := r.cni("ADD", name, podAnnotations("pool")); code != 0 {
				t.Errorf("ADD of %s exits with %d, want 0: %s", name, code, out)
			}
		})
	}
	adds.Wait()

	if got := r.server.Count("create", "ipamclaims"); got != workloads {
		t.Errorf("the agent created %d claims, want %d", got, workloads)
	}
	t.Logf("the agent took %.0f MiB", peak())
	if peak() > defaultLimitMiB {
		t.Errorf("want at most %d MiB", defaultLimitMiB)
	}
}

const stickyPod = `
kind: Pod
metadata:
  name: NAME
  uid: uid-NAME
  annotations: {k8s.v1.cni.cncf.io/networks: pool}
  ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, uid: db, controller: true}]
spec: {nodeName: n1}`

const stickyVM = `
kind: Pod
metadata:
  name: NAME
  uid: uid-NAME
  labels: {kubevirt.io: virt-launcher, kubevirt.io/created-by: vmi-NAME}
  annotations: {k8s.v1.cni.cncf.io/networks: pool}
  ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: vm-NAME, uid: vmi-NAME, controller: true}]
spec: {nodeName: n1}
---
kind: VirtualMachineInstance
metadata:
  name: vm-NAME
  uid: vmi-NAME
  ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachine, name: vm-NAME, uid: vm-NAME, controller: true}]`

// BenchmarkPolicyCluster runs an agent with every feature in a cluster of 150,000 pods, while pods are replaced. One
// pod in a hundred has the selector's label. It reports the time until a selected pod's ADD succeeds, and the CPU time
// and peak memory through a second list.
func BenchmarkPolicyCluster(b *testing.B) {
	r := newPolicyRig(b)
	r.config["log"] = map[string]any{"level": "info"}
	r.config["ipam"] = map[string]any{"enabled": true}
	r.config["vmi"] = map[string]any{"mode": "report", "podCacheDir": r.dir}
	r.config["networkDriver"] = map[string]any{"enabled": true, "kubeletDir": r.dir, "nriSocket": r.dir + "/nri.sock", "sysfs": r.dir, "cdiDir": r.dir}
	c := realistic.Cluster{Pods: 150_000, Network: "default/lan"}
	c.Fill(r.server)
	r.server.Apply("{kind: Namespace, metadata: {name: default}}")
	defer c.KeepChurning(r.server)()

	for _, rule := range []struct{ name, peer string }{
		{"selector", "{namespaceSelector: {}, podSelector: {matchExpressions: [{key: app, operator: In, values: [app0, web]}]}}"},
		{"all-pods", "{namespaceSelector: {}}"},
	} {
		r.putPolicy("default", "lan", "ingress: [{from: ["+rule.peer+"]}, {ports: [{protocol: UDP, port: 7}]}]")
		for _, streamed := range []bool{true, false} {
			r.server.StreamLists(streamed)
			b.Run(fmt.Sprintf("%s/streamed=%t", rule.name, streamed), func(b *testing.B) {
				for b.Loop() {
					r.listTwice(b)
				}
			})
		}
	}
}

// startInCgroup starts an agent with the chart's GOMEMLIMIT, and waits until it is ready.
func (r *rig) startInCgroup(b *testing.B) (*process, realistic.Cgroup) {
	b.Helper()
	group := realistic.NewCgroup(b)
	cmd := r.command()
	cmd.Env = append(cmd.Env, defaultHeap)
	group.Add(cmd)

	agent := r.startCommand(cmd)
	r.await("the agent is ready", func() bool { return r.node().Ready })
	return agent, group
}

func (r *policyRig) listTwice(b *testing.B) {
	b.Helper()
	const patience = 15 * time.Minute
	start := time.Now()
	agent, group := r.startInCgroup(b)
	peak := realistic.WatchMemory(agent.cmd.Process.Pid)
	eventually.Within(b, patience, "the first ADD", func() error { return r.call("ADD", "p", podAnnotations("lan")).Run() })
	b.ReportMetric(time.Since(start).Seconds(), "s-first-ADD")

	r.server.Compact()
	r.putPeer("default", "new", stranger)
	eventually.Within(b, patience, "the second list", func() error {
		if !r.reaches(stranger) {
			return errors.New("the new peer is blocked")
		}
		return nil
	})

	r.server.Delete("pods", "default", "new")
	r.del("p")
	r.stop()
	b.ReportMetric(peak(), "MiB-peak")
	b.ReportMetric(group.PeakMiB(), "MiB-cgroup")
	b.ReportMetric((agent.cmd.ProcessState.UserTime() + agent.cmd.ProcessState.SystemTime()).Seconds(), "s-CPU")
}
