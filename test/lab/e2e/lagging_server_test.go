// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/test/binaries"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/audit"
)

// withTwoServers runs two API servers behind a balancer, until the test ends.
func (r *rig) withTwoServers(flags ...string) []*lab.Server {
	balancer, err := r.cp.StartBalancer(r.t.Context(), flags...)
	r.must(err)
	r.t.Cleanup(func() { r.must(balancer.Stop(r.ctx())) })
	return balancer.Servers
}

const closePort80 = `
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: close-port-80, annotations: {k8s.v1.cni.cncf.io/policy-for: data}}
spec: {podSelector: {}, ingress: [{ports: [{port: 81, endPort: 65535}]}]}`

func TestAgentKeepsFiltersOnALaggingServer(t *testing.T) {
	needs(t, muchTime)
	t.Run("paged lists", func(t *testing.T) { restartOnLaggingServer(newRig(t), false) })
	t.Run("streamed lists", func(t *testing.T) {
		if err := lab.Cluster(t).CheckEtcdStreams(t.Context()); err != nil {
			binaries.SkipMissing(t, "a newer etcd", err)
		}
		restartOnLaggingServer(newRig(t), true)
	})
}

func restartOnLaggingServer(r *rig, streamed bool) {
	t := r.t
	servers := r.withTwoServers(fmt.Sprint("--feature-gates=WatchList=", streamed))
	healthy, lagging := servers[0], servers[1]
	defer healthy.SetInRotation(true)
	defer lagging.SetEtcdReachable(true)

	lagging.SetInRotation(false)
	r.installChart(withPolicies, "--set=operator.enabled=false")
	r.agentReady()
	require.Equal(t, streamed, r.listRequests("runtimeclasses") == 0, "whether the agent's lists are streamed")

	r.nad("data", `{"cniVersion":"1.0.0","type":"macvlan","master":"data","ipam":{"type":"host-local","subnet":"10.85.0.0/24"}}`)
	r.create("client", "data")
	r.create("db", "data")
	r.create("plain", "")
	client, db, plain := r.running("client"), r.running("db"), r.running("plain")
	address := r.address(db, "net1", "10.85.0.")
	r.serve(db, 80, 81)
	r.awaitAccess(client, address, true)
	hangUp := r.keepTalking(client, db, address)

	r.step("one server loses etcd, and misses a policy")
	r.cachedList(lagging, "v1/network-attachment-definitions")
	r.cachedList(lagging, "v1beta1/multi-networkpolicies")
	lagging.SetEtcdReachable(false)
	lab.Apply(t, closePort80, "--namespace="+r.ns)
	r.awaitAccess(client, address, false)
	require.NotContains(t, r.cachedList(lagging, "v1beta1/multi-networkpolicies"), "close-port-80")

	r.step("the agent restarts on that server")
	r.signalAgent(syscall.SIGKILL)
	lagging.SetInRotation(true)
	healthy.SetInRotation(false)
	staysDenied := func() {
		port80 := netip.AddrPortFrom(netip.MustParseAddr(address), 80)
		require.False(t, audit.Reaches(r.netnsOf(client), "tcp", port80, time.Second), "a denied connection was accepted")
	}
	r.wait("the agent's list of policies to fail", func() error {
		staysDenied()
		log := r.shell("cat /var/log/pods/kube-system_weft-agent*/agent/1.log || true")
		for line := range strings.Lines(log) {
			if containsAll(line, []string{"cannot list", "MultiNetworkPolicies"}) {
				return nil
			}
		}
		return errors.New(log)
	})

	r.step("a pod without secondary networks starts, although its node reaches no etcd")
	r.replaceSandbox(plain)
	staysDenied()

	r.step("the server catches up")
	lagging.SetEtcdReachable(true)
	r.must(lagging.Ready(t.Context()))
	// Each resource has its own connection to etcd, whose next attempt can come a minute after the server is ready.
	r.wait("the server to read policies from etcd", func() error {
		staysDenied()
		_, err := r.cp.Kubectl(r.ctx(), "", "get", "multi-networkpolicies", "close-port-80", "--namespace="+r.ns, "--request-timeout=5s")
		return err
	})
	r.agentReady()
	staysDenied()

	r.kubectl("delete", "multi-networkpolicies", "close-port-80")
	r.awaitAccess(client, address, true)
	require.NoError(t, hangUp())
}

// listRequests counts the agent's lists of a resource that were not streamed.
func (r *rig) listRequests(resource string) float64 {
	return r.metrics()[`weft_apiserver_requests_total{resource="`+resource+`",verb="list"}`]
}

// cachedList reads a resource of Multus from a server's cache, which the first such request fills.
func (r *rig) cachedList(server *lab.Server, resource string) string {
	kube, err := kubernetes.NewForConfig(server.Config())
	r.must(err)

	list, err := kube.RESTClient().Get().AbsPath("/apis/k8s.cni.cncf.io", resource).Param("resourceVersion", "0").DoRaw(r.ctx())
	r.must(err)
	return string(list)
}

// replaceSandbox kills a pod's processes, and waits until the kubelet runs it again with an address. That needs no API
// server.
func (r *rig) replaceSandbox(pod *corev1.Pod) {
	old := r.pid(pod)
	for _, pid := range processes(string(pod.UID)) {
		r.must(syscall.Kill(pid, syscall.SIGKILL))
	}

	r.wait("a new sandbox of "+pod.Name, func() error {
		if pids := processes(string(pod.UID)); len(pids) < 2 || pids[0] == old {
			return fmt.Errorf("it has the processes %d", pids)
		}
		return nil
	})
	require.Contains(r.t, r.inNetwork(pod, "ip", "address", "show", "eth0"), "scope global")
}
