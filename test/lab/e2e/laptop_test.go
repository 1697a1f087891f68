// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/build"
	"github.com/weftnet/weft/test/lab/image"
)

// A laptop manages a cluster with helm, kubectl and weft. Commands on the nodes only
// break links and verify that addresses were released.
type laptop struct {
	t    *testing.T
	cp   *lab.ControlPlane
	weft string
}

// TestLaptop goes from installation through diagnosis to removal on a new two-node cluster.
func TestLaptop(t *testing.T) {
	needs(t, muchTime)
	l := newLaptop(t)
	l.expect(0, "checking whether Weft can be installed", "doctor --cluster")
	l.helm("install", "weft", "deploy/helm/weft", "--wait")
	l.await(0, `n1 +yes +\S+ +-\nn2 +yes +\S+ +-\n`, "get nodes")
	l.expect(0, "healthy on 2 of 2 nodes", "doctor --cluster")
	l.kubectl("", "-n", agentNamespace, "exec", "ds/"+agentName, "--", "/weft", "get", "networks", "-l", "uses=service-account")
	l.reportIsRestricted()
	l.checkNetworks()
	l.findAddresses()
	l.explainStuckPods()
	l.remove()
}

func newLaptop(t *testing.T) *laptop {
	t.Helper()
	dir, _ := os.Getwd()
	root, err := build.Root(dir)
	if err != nil {
		t.Fatal(err)
	}
	programs, err := build.Builder{Root: root, Progress: t.Output()}.Weft(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	cp, err := lab.Up(t.Context(), lab.Options{Progress: t.Output()}, 2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stop := cp.Stop
		if t.Failed() {
			stop = cp.StopKeepingLogs
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	if err := cp.LoadWeft(t.Context()); err != nil {
		t.Fatal(err)
	}
	return &laptop{t, cp, programs.Path("weft")}
}

// reportIsRestricted checks that the admission policy allows the node report only on the agent's own pod.
func (l *laptop) reportIsRestricted() {
	pod := l.kubectl("", "-n", agentNamespace, "get", "pods", "--field-selector=spec.nodeName=n1", "-o", "jsonpath={.items[0].metadata.name}")
	for caller, allowed := range map[string]bool{pod: true, "another-pod": false} {
		config := l.cp.Config() // kubectl patch would also need get on pods/status
		config.Impersonate.UserName = "system:serviceaccount:kube-system:weft-agent"
		config.Impersonate.Extra = map[string][]string{"authentication.kubernetes.io/node-name": {"n1"}, "authentication.kubernetes.io/pod-name": {caller}}
		_, err := kubernetes.NewForConfigOrDie(config).CoreV1().Pods(agentNamespace).Patch(l.t.Context(), pod, "application/merge-patch+json",
			[]byte(`{"metadata":{"annotations":{"weftnet.github.io/node-report":"{}"}}}`), metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}}, "status")
		if (err == nil) != allowed {
			l.t.Errorf("writing the report of %s as %s: error = %v", pod, caller, err)
		}
	}
}

func (l *laptop) checkNetworks() {
	l.kubectl("", "create", "namespace", "restricted")
	l.kubectl("", "label", "namespace", "restricted", "pod-security.kubernetes.io/enforce=restricted")
	l.kubectl("", "-n", "restricted", "wait", "--for=create", "serviceaccount/default")
	l.network("restricted", "static", `"type":"macvlan","master":"data","capabilities":{"ips":true},"ipam":{"type":"static"}`)
	l.network("restricted", "no-ipam", `"type":"macvlan","master":"data"`)
	const check = "check network static -n restricted --ip 192.0.2.1/24,192.0.2.2/24"
	l.expect(0, `n1 +192.0.2.1 +1500 +- +1500\nn2 +192.0.2.2 +1500 +1500 +-`, check)
	l.expect(0, `n1 +fe80:\S+ +1500 +- +1500`, "check network restricted/no-ipam")
	l.onNode(1, "ip link set data mtu 1400")
	l.expect(1, `can send only 140[04] bytes to n2.*MTU is 1500 on n1 but 1400 on n2`, check) // a veth allows 4 bytes for a VLAN tag
	l.onNode(1, "ip link set data mtu 1500 down")
	l.expect(1, `Problem: n2 is at fault`, check)

	cmd := l.command(check)
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	probes := func() string { return l.kubectl("", "-n", "restricted", "get", "pods", "-o", "name") }
	eventually.True(l.t, "a probe pod", func() bool { return probes() != "" })
	cmd.Process.Signal(os.Interrupt)
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 1 || probes() != "" {
		l.t.Errorf("after Ctrl-C: %v; remaining pods: %q", err, probes())
	}
	l.onNode(1, "ip link set data up")
}

func (l *laptop) findAddresses() {
	l.network("default", "lan", `"type":"macvlan","master":"data","ipam":{"type":"host-local","subnet":"198.51.100.0/30"}`) // one address
	l.pod("a", "lan", "nodeName: n1")
	l.await(0, `default/lan +default +pod/a +net1 +n1`, "get addresses 198.51.100.2")
	l.await(0, "no fault is known", "explain pod a")
	l.pod("b", "lan", "nodeName: n2")
	l.await(1, `also used by pod default/b.*also used by pod default/a`, "get addresses 198.51.100.2")
	l.await(1, "Cause: +DuplicateAddress.*host-local allocates per node", "explain pod a")
}

// unservedClaim can be allocated but not prepared, because no node runs the driver.
const unservedClaim = `
apiVersion: v1
kind: List
items:
- {apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: any}, spec: {}}
- apiVersion: resource.k8s.io/v1
  kind: ResourceSlice
  metadata: {name: unserved}
  spec: {driver: networkdriver.cilium.io, allNodes: true, pool: {name: p, generation: 1, resourceSliceCount: 1}, devices: [{name: d}]}
- apiVersion: resource.k8s.io/v1
  kind: ResourceClaim
  metadata: {name: unserved}
  spec: {devices: {requests: [{name: net, exactly: {deviceClassName: any}}]}}
`

func (l *laptop) explainStuckPods() {
	l.network("default", "wrong-master", `"type":"macvlan","master":"eth9"`)
	l.network("default", "no-plugin", `"type":"absent"`)
	l.network("default", "no-ipam-plugin", `"type":"macvlan","master":"data","ipam":{"type":"absent-ipam"}`)
	causes := map[string]string{
		"wrong-master": "MasterMissing", "no-plugin": "PluginMissing", "no-ipam-plugin": "PluginMissing", "lan": "RangeFull", "typo": "NetworkMissing",
	}
	for network := range causes {
		l.pod(network, network, "nodeName: n1")
	}
	l.kubectl(unservedClaim, "apply", "-f", "-")
	l.pod("claim", "", "resourceClaims: [{name: net, resourceClaimName: unserved}]")
	causes["claim"] = "ClaimNotPrepared"
	for pod, cause := range causes {
		l.await(1, "Cause: +"+cause+".*Last seen:.*Remedy:", "explain pod "+pod)
	}
	l.expect(0, `n1 +yes +\S+ +absent,absent-ipam`, "get nodes")
	l.expect(1, `fault +plugins +plugin absent: is missing on n1, n2.*fault +addresses`, "doctor --cluster")
	l.expect(1, `n1: the probe pod cannot start: .*set "master"`, "check network wrong-master")
	l.kubectl("", append([]string{"delete", "pods"}, slices.Collect(maps.Keys(causes))...)...)

	l.helm("upgrade", "weft", "deploy/helm/weft", `--set=agent.nodeSelector.kubernetes\.io/hostname=n1`)
	l.await(0, `n2 +no .*no weft-agent pod`, "get node n2")
	l.pod("no-agent", "lan", "nodeName: n2")
	l.await(1, "Cause: +AgentDown.*Last seen:", "explain pod no-agent")
	l.kubectl("", "delete", "pod", "no-agent")
}

func (l *laptop) remove() {
	l.helm("upgrade", "weft", "deploy/helm/weft", "--reset-values", "--set=uninstall.enabled=true")
	eventually.Within(l.t, 3*time.Minute, "both nodes to stop using Weft", func() error {
		logs, err := l.cp.Kubectl(l.t.Context(), "", "-n", agentNamespace, "logs", "-l", "app.kubernetes.io/component=agent")
		if strings.Count(logs, "withdrew") < 2 {
			return errors.Join(fmt.Errorf("logs: %q", logs), err)
		}
		return nil
	})
	l.await(1, `warn +removal +Weft is being removed.*pods still need it on n1, n2`, "doctor --cluster") // a and b have one address
	l.kubectl("", "delete", "pods", "a", "b")
	l.kubectl("", "-n", agentNamespace, "rollout", "status", "ds/"+agentName, "--timeout=3m")
	l.helm("uninstall", "weft", "--wait")
	l.pod("after", "", "nodeName: n1")
	l.kubectl("", "wait", "--for=condition=Ready", "pod/after", "--timeout=3m")
	l.await(0, "checking whether Weft can be installed", "doctor --cluster")
	for node := range 2 {
		l.onNode(node, "cd /var/lib/cni/networks/lan && test ! -e 198.51.100.2 && test ! -e "+publishedConf)
	}
}

func (l *laptop) command(args string) *exec.Cmd {
	cmd := exec.CommandContext(l.t.Context(), l.weft, append(strings.Fields(args), "--kubeconfig="+l.cp.Kubeconfig)...)
	cmd.Env = []string{}
	return cmd
}

// run returns an error unless weft exits with code and its output matches pattern.
func (l *laptop) run(code int, pattern, args string) error {
	cmd := l.command(args)
	out, _ := cmd.CombinedOutput()
	if got := cmd.ProcessState.ExitCode(); got != code || !regexp.MustCompile("(?s)"+pattern).Match(out) {
		return fmt.Errorf("weft %s: exit code %d, want %d and %q:\n%s", args, got, code, pattern, out)
	}
	l.t.Helper()
	l.t.Logf("weft %s\n%s", args, out)
	return nil
}

func (l *laptop) expect(code int, pattern, args string) {
	l.t.Helper()
	if err := l.run(code, pattern, args); err != nil {
		l.t.Error(err)
	}
}

func (l *laptop) await(code int, pattern, args string) {
	l.t.Helper()
	eventually.Within(l.t, 2*time.Minute, "the expected output", func() error { return l.run(code, pattern, args) })
}

func (l *laptop) kubectl(input string, args ...string) string {
	l.t.Helper()
	out, err := l.cp.Kubectl(l.t.Context(), input, args...)
	if err != nil {
		l.t.Fatal(err)
	}
	return out
}

func (l *laptop) helm(args ...string) {
	l.t.Helper()
	if _, err := l.cp.Helm(l.t.Context(), append(args, "--namespace="+agentNamespace)...); err != nil {
		l.t.Fatal(err)
	}
}

func (l *laptop) onNode(i int, script string) {
	l.t.Helper()
	if _, err := l.cp.Nodes()[i].Exec(l.t.Context(), "sh", "-c", script); err != nil {
		l.t.Fatal(err)
	}
}

func (l *laptop) network(namespace, name, fields string) {
	l.t.Helper()
	l.kubectl(fmt.Sprintf(`
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {namespace: %s, name: %s}
spec: {config: '{"cniVersion":"1.0.0",%s}'}`, namespace, name, fields), "create", "-f", "-")
}

func (l *laptop) pod(name, networks, spec string) {
	l.t.Helper()
	l.kubectl(fmt.Sprintf(`
apiVersion: v1
kind: Pod
metadata: {name: %s, annotations: {%s: %q}}
spec: {terminationGracePeriodSeconds: 1, containers: [{name: main, image: %q}], %s}`, name, networksAnnotation, networks, image.BusyboxName, spec), "create", "-f", "-")
}
