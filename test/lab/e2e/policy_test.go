// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
)

// withPolicies is for the working tree's chart.
const withPolicies = "--set=policy.enabled=true"

// policySample is the output of the command in test/cyclonus.
type policySample struct {
	Namespaces map[string]map[string]string
	Pods       []struct {
		Namespace, Name string
		Labels          map[string]string
		IP              netip.Addr
		Ports           []corev1.ContainerPort
	}
	Cases []struct {
		Name     string
		Policies []json.RawMessage
		Probes   []struct {
			From, To int // indexes of Pods
			Protocol string
			Port     uint16
			Allowed  bool
		}
	}
}

// Packets between pods on two nodes get the verdicts that cyclonus computes for a sample of its cases.
func TestPolicy(t *testing.T) {
	needs(t, twoNodes)
	r := newRig(t)
	sample := policySample{}
	out, err := exec.CommandContext(t.Context(), "go", "-C", filepath.Join(r.cp.Root(), "test/cyclonus"), "run", "-trimpath", "-buildvcs=false", ".").Output()
	if err = errors.Join(err, json.Unmarshal(out, &sample)); err != nil || len(sample.Cases) == 0 {
		t.Fatal("get the sample: ", err)
	}

	r.withoutManifests()
	t.Cleanup(func() {
		if _, err := r.cp.Helm(r.ctx(), "uninstall", "weft", "--namespace="+agentNamespace, "--wait"); err != nil {
			t.Error(err)
		}
		r.reinstall()
	})
	r.helm("install", withPolicies, "--set=operator.enabled=false")
	paths := r.startSamplePods(&sample)

	for _, c := range sample.Cases {
		policies, _ := json.Marshal(map[string]any{"apiVersion": "v1", "kind": "List", "items": c.Policies})
		lab.Apply(t, string(policies))
		allowed := 0
		r.wait("the verdicts of "+c.Name, func() error {
			var group sync.WaitGroup
			wrong := make([]error, len(c.Probes))
			for i, p := range c.Probes {
				from, to := sample.Pods[p.From], sample.Pods[p.To]
				group.Go(func() {
					if audit.Reaches(paths[p.From], p.Protocol, netip.AddrPortFrom(to.IP, p.Port), time.Second) != p.Allowed {
						wrong[i] = fmt.Errorf("%s/%s to %s/%s:%d/%s: want allowed=%t", from.Namespace, from.Name, to.Namespace, to.Name, p.Port, p.Protocol, p.Allowed)
					}
				})
			}
			group.Wait()
			return errors.Join(wrong...)
		})
		for _, p := range c.Probes {
			if p.Allowed {
				allowed++
			}
		}
		r.step("%s: %d of %d connections are allowed", c.Name, allowed, len(c.Probes))
		if _, err := r.cp.Kubectl(t.Context(), string(policies), "delete", "--filename=-"); err != nil {
			t.Fatal(err)
		}
	}

	r.checkPolicyExample()
}

// startSamplePods spreads the pods over the nodes, and returns the paths of their network namespaces.
func (r *rig) startSamplePods(sample *policySample) (paths []string) {
	for name, labels := range sample.Namespaces {
		if _, err := r.kube.CoreV1().Namespaces().Create(r.t.Context(), &corev1.Namespace{Name: name, Labels: labels}, metav1.CreateOptions{}); err != nil {
			r.t.Fatal(err)
		}
		r.t.Cleanup(func() {
			if _, err := r.cp.Kubectl(r.ctx(), "", "delete", "pods,multi-networkpolicies", "--all", "--namespace="+name); err != nil {
				r.t.Error(err)
			}
		})
	}
	r.nadIn("x", "lan", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","capabilities":{"ips":true},"ipam":{"type":"static"}}`)
	in := func(i int) *rig {
		other := r.at(r.cp.Nodes()[i%2])
		other.ns = sample.Pods[i].Namespace
		return other
	}
	for i, p := range sample.Pods {
		in(i).create(p.Name, fmt.Sprintf(`[{"namespace":"x","name":"lan","ips":["%s/16"]}]`, p.IP), func(pod *corev1.Pod) {
			pod.Labels = p.Labels
			pod.Spec.Containers[0].Ports = p.Ports
		})
	}
	for i, p := range sample.Pods {
		paths = append(paths, r.serve(in(i).running(p.Name), 80, 81))
	}
	return paths
}

func (r *rig) serve(pod *corev1.Pod, ports ...uint16) (netns string) {
	r.t.Helper()
	netns = r.netnsOf(pod)
	for _, port := range ports {
		stop, err := audit.Serve(netns, port)
		if err != nil {
			r.t.Fatal(err)
		}
		r.t.Cleanup(stop)
	}
	return netns
}

// checkPolicyExample applies the example's policy, and compares weft explain traffic with the packets. The
// denied pod tries in its init container.
func (r *rig) checkPolicyExample() {
	example := strings.Split(r.kubectl("create", "--dry-run=client", "--output=yaml", "--filename=../../../examples/policy/pods.yaml"), "\n---\n")
	lab.Apply(r.t, example[0], "--namespace="+r.ns)
	r.nad("backend", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","capabilities":{"ips":true},"ipam":{"type":"static"}}`)

	start := func(name string, node, host int, change func(*corev1.PodSpec)) *corev1.Pod {
		r.at(r.cp.Nodes()[node]).create(name, fmt.Sprintf(`[{"name":"backend","ips":["10.13.0.%d/24"]}]`, host), func(p *corev1.Pod) {
			p.Labels = map[string]string{"app": name}
			change(&p.Spec)
		})
		return r.running(name)
	}
	tries := func(script string) func(*corev1.PodSpec) {
		return func(s *corev1.PodSpec) {
			s.InitContainers = []corev1.Container{{Name: "first", Image: s.Containers[0].Image, Command: []string{"sh", "-c", script}}}
			s.RestartPolicy = corev1.RestartPolicyNever
		}
	}

	r.serve(start("other", 1, 4, func(*corev1.PodSpec) {}), 5432)
	r.serve(start("db", 0, 3, func(s *corev1.PodSpec) {
		s.Containers[0].Ports = []corev1.ContainerPort{{Name: "sql", ContainerPort: 5432}}
		tries("! nc -w 1 10.13.0.4 5432")(s)
	}), 5432)
	start("web", 1, 2, tries("nc -w 5 10.13.0.4 5432 && nc -w 5 10.13.0.3 5432"))
	start("guest", 1, 5, tries("! nc -w 1 10.13.0.3 5432"))

	sh := lab.NewShell(r.t, r.ns)
	for from, want := range map[string]string{"web": "allowed by " + r.ns + "/db ingress[0]", "guest": "the peer matches nothing"} {
		if out, _ := sh.Run(r.t.Context(), "weft explain traffic "+from+" db --port 5432/tcp || true"); !strings.Contains(out, want) {
			r.t.Errorf("weft explain traffic printed\n%s\nwant %q", out, want)
		}
	}
	r.remove("other", "db", "web", "guest")
}
