// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/test/lab"
)

// withServices runs kube-proxy and CoreDNS until the test ends. The first call compiles them.
func (r *rig) withServices() {
	r.t.Helper()
	r.t.Cleanup(func() {
		if err := r.cp.StopServices(r.ctx()); err != nil {
			r.t.Error(err)
		}
	})
	if err := r.cp.StartServices(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	r.step("kube-proxy and CoreDNS run")
}

// serving makes a pod answer HTTP on port 8080 with its name, and adds a readiness probe for that.
func serving(pod *corev1.Pod) {
	pod.Labels = map[string]string{"serves": pod.Name}
	c := &pod.Spec.Containers[0]
	c.Command = []string{"sh", "-c", "echo " + pod.Name + " > /tmp/index.html && exec httpd -f -p 8080 -h /tmp"}
	c.ReadinessProbe = &corev1.Probe{PeriodSeconds: 1, TimeoutSeconds: 5}
	c.ReadinessProbe.HTTPGet = &corev1.HTTPGetAction{}
	c.ReadinessProbe.HTTPGet.Port.IntVal = 8080
}

// expose creates a Service on port 80 for a serving pod, with the pod's name.
func (r *rig) expose(pod string) {
	r.t.Helper()
	lab.Apply(r.t, fmt.Sprintf("apiVersion: v1\nkind: Service\nmetadata: {name: %[1]s}\n"+
		"spec: {selector: {serves: %[1]s}, ports: [{port: 80, targetPort: 8080}]}", pod), "--namespace="+r.ns)
}

// fetches waits until the serving pod named server answers a request from pod client to host, which is
// a name or an address with an optional port.
func (r *rig) fetches(client, host, server string) {
	r.t.Helper()
	r.wait(fmt.Sprintf("pod %s to reach %s", client, host), func() error {
		out, err := r.cp.Kubectl(r.t.Context(), "", "--namespace="+r.ns, "exec", client, "--", "timeout", "10", "wget", "-q", "-O-", "http://"+host+"/")
		if err == nil && strings.TrimSpace(out) != server {
			err = fmt.Errorf("got %q, want %q", out, server)
		}
		return err
	})
}

// A pod with a secondary network resolves a Service and reaches it over the primary network.
func TestServices(t *testing.T) {
	needs(t, muchTime)
	r := newRig(t)
	r.withServices()
	// Scenarios share a cluster, so kube-proxy must also work after an earlier one has stopped it.
	if err := r.cp.StopServices(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.withServices()
	r.nad("data", dataConfig)
	r.create("web", "data", serving)
	r.create("client", "data")
	r.expose("web")
	web := r.running("web")
	r.hasNetworks(r.running("client"), 1)
	r.fetches("client", "web", "web")
	r.fetches("client", r.address(web, "net1", "10.56.0.")+":8080", "web")
	r.remove("web", "client")
}
