// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"cmp"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/ipam/lease"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/image"
	"github.com/weftnet/weft/test/manual"
)

// ipamRig is a rig with two nodes and the chart installed.
type ipamRig struct {
	*rig
	store *lease.API
	cli   string
}

func newIPAMRig(t *testing.T) *ipamRig {
	t.Helper()
	uses(t, twoNodes)
	r := &ipamRig{rig: newRig(t), cli: lab.Program(t, "weft")}
	var err error
	if r.store, err = lease.Connect(r.cp.Config()); err != nil {
		t.Fatal(err)
	}
	r.installChart("--set=upkeep.enabled=true", "--set=operator.replicas=1", "--set=operator.webhook.enabled=false",
		"--set=agent.updateStrategy.rollingUpdate.maxUnavailable=2")
	return r
}

// follow applies the manifests and runs the commands of a section. It returns each command's output.
func (r *ipamRig) follow(section manual.Part) map[string]string {
	r.t.Helper()
	section = section.Replace("eth1", "data", "busybox", image.BusyboxName,
		"      containers:", "      terminationGracePeriodSeconds: 1\n      containers:")
	outputs := map[string]string{}
	for _, block := range section.Blocks {
		if block.Language == "yaml" {
			lab.Apply(r.t, block.Text, "--namespace="+r.ns)
			continue
		}
		for _, command := range block.Commands() {
			outputs[command] = r.command(command)
		}
	}
	return outputs
}

func (r *ipamRig) command(line string) (out string) {
	r.t.Helper()
	var err error
	switch args := strings.Fields(strings.ReplaceAll(line, "'", "")); args[0] {
	case "helm":
		out, err = r.cp.Helm(r.t.Context(), args[1:]...)
	case "kubectl":
		if args[1] == "rollout" {
			args = append(args, "--timeout="+r.timeout.String())
		}
		out = r.kubectl(args[1:]...)
	case "weft":
		var raw []byte
		raw, err = exec.CommandContext(r.t.Context(), r.cli, append(args[1:], "--kubeconfig", r.cp.Kubeconfig, "-n", r.ns)...).CombinedOutput()
		out = string(raw)
	default:
		r.t.Fatalf("cannot run %q", line)
	}
	r.step("%s\n%s", line, out)
	if err != nil {
		r.t.Error(err)
	}
	return out
}

func (r *ipamRig) on(node int) func(*corev1.Pod) {
	return func(p *corev1.Pod) { p.Spec.NodeName = r.cp.Nodes()[node].Name }
}

// ips returns the addresses that the kernel shows on a pod's net1, sorted and without prefix lengths.
func (r *ipamRig) ips(pod *corev1.Pod) []string {
	r.t.Helper()
	all := r.links(pod)["net1"].global()
	for i := range all {
		all[i], _, _ = strings.Cut(all[i], "/")
	}
	if len(all) == 0 {
		r.t.Fatalf("pod %s has no address on net1", pod.Name)
	}
	return all
}

// Values for awaitHolders that name no pod.
const (
	noLease  = "no lease"
	noHolder = "no holder"
)

// awaitHolders waits until the lease of each address is held by exactly the pods in want, which are
// sorted and separated by spaces.
func (r *ipamRig) awaitHolders(addresses []string, want string) {
	r.t.Helper()
	r.wait(fmt.Sprintf("%s to have %s", addresses, want), func() error {
		all, err := r.store.List(r.t.Context(), "")
		if err != nil {
			return err
		}
		holders := map[string]string{}
		for _, l := range all {
			var pods []string
			for _, h := range l.Spec.Holders {
				pods = append(pods, h.Pod.Name)
			}
			slices.Sort(pods)
			holders[l.Spec.Address] = cmp.Or(strings.Join(pods, " "), noHolder)
		}
		if slices.ContainsFunc(addresses, func(a string) bool { return cmp.Or(holders[a], noLease) != want }) {
			return fmt.Errorf("holders: %q", holders)
		}
		return nil
	})
}

func (r *ipamRig) ping(from *corev1.Pod, addresses []string) {
	r.t.Helper()
	for _, address := range addresses {
		r.wait(from.Name+" to reach "+address, func() error { return r.inPod(r.t.Context(), from, "ping", "-c1", "-W2", address).Run() })
	}
}

func (r *ipamRig) wantIPs(pod *corev1.Pod, want []string) {
	r.t.Helper()
	if got := r.ips(pod); !slices.Equal(got, want) {
		r.t.Fatalf("pod %s has %s, want %s", pod.Name, got, want)
	}
}
