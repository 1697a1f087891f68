// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/host/kernel/kerneltest"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/logs/logstest"
	"github.com/weftnet/weft/test/binaries"
)

func TestMain(m *testing.M) { os.Exit(kerneltest.Main(m)) }

// cluster has the nodes here and there. The link uplink connects them, and has their default routes.
type cluster struct {
	api           *kubetest.Server
	kubeconfig    string
	weft, plugins string // directories
	nodes         map[string]*node
}

type node struct {
	netns
	dir  string // the working directory of its plugins, which keeps host-local's state apart
	conf []byte // what the runtime passes to weft-cni
}

const podIP = "10.244.0.5" // of every pod, because the primary network is a stand-in

func newCluster(t *testing.T) *cluster {
	t.Helper()
	kerneltest.NeedIP(t)
	kerneltest.LoopbackUp(t)
	c := &cluster{api: kubetest.New(t), weft: binaries.Weft(t, "weft", "weft-agent", "weft-cni"), plugins: binaries.Plugins(t), nodes: map[string]*node{}}
	c.kubeconfig = c.api.Kubeconfig(nil)
	c.api.Apply(`{kind: Namespace, metadata: {name: x, namespace: ""}}` + "\n---\n" + `{kind: Namespace, metadata: {name: "y", namespace: ""}}`)
	for _, name := range []string{here.node, there.node} {
		c.nodes[name] = c.startNode(t, name)
	}
	c.cable(t, "uplink")
	c.onBoth(t, "route add default dev uplink")
	return c
}

func (c *cluster) startNode(t *testing.T, name string) *node {
	t.Helper()
	n := &node{netns: newNetns(t), dir: t.TempDir()}
	n.ip(t, "link set lo up")
	n.forward(t, strings.TrimPrefix(c.api.URL(), "http://"))
	must(t, os.Mkdir(n.dir+"/net.d", 0o755))
	must(t, os.WriteFile(n.dir+"/net.d/10-pods.conf", fmt.Appendf(nil, `{"cniVersion": "1.0.0", "name": "pods", "type": "pods", "result":
  {"cniVersion": "1.0.0", "interfaces": [{"name": "eth0", "sandbox": "${CNI_NETNS}"}], "ips": [{"address": "%s/24", "interface": 0}]}}`, podIP), 0o644))
	must(t, os.WriteFile(n.dir+"/agent.yaml", fmt.Appendf(nil, `{nodeName: %s, kubeconfig: %s, stateDir: %s/state, socketDir: %[3]s/run,
  metricsAddress: "", policy: {enabled: true}, cni: {confDir: %[3]s/net.d, kubeletDir: %[3]s, cniDir: %[3]s/multus, deviceInfoDir: %[3]s/devices,
  binDir: %s, checkPlugins: false, hotPlug: false, orphanCleanup: false}}`, name, c.kubeconfig, n.dir, binaries.Delegate(t, "pods")), 0o644))
	c.api.Apply(fmt.Sprintf(`{kind: Pod, spec: {nodeName: %s, hostNetwork: true}, status: {conditions: [{type: Ready, status: "True"}]},
  metadata: {name: %[1]s, namespace: kube-system, labels: {app.kubernetes.io/name: weft, app.kubernetes.io/component: agent}}}`, name))

	var log logstest.Buffer
	agent := exec.CommandContext(t.Context(), filepath.Join(c.weft, "weft-agent"), "--config", n.dir+"/agent.yaml")
	agent.Env = []string{"POD_NAMESPACE=kube-system", "POD_NAME=" + name}
	agent.Stderr = &log
	agent.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	ended := make(chan error)
	go func() { // its thread must outlive the agent, because of Pdeathsig
		ended <- n.do(func() error {
			started <- agent.Start()
			return agent.Wait()
		})
	}()
	must(t, <-started)
	t.Cleanup(func() {
		<-ended
		if t.Failed() {
			t.Logf("the agent %s:\n%s", name, &log)
		}
	})

	var list struct{ Plugins []json.RawMessage }
	eventually.NoError(t, "the conflist of "+name, func() error {
		text, _ := os.ReadFile(n.dir + "/net.d/00-weft.conflist")
		return json.Unmarshal(text, &list)
	})
	n.conf = append([]byte(`{"cniVersion": "1.0.0", "name": "pods", `), list.Plugins[0][1:]...)
	return n
}

// cable connects the nodes with a link that has the same name on both.
func (c *cluster) cable(t *testing.T, name string) {
	t.Helper()
	c.nodes[here.node].ip(t, "link add %s up type veth peer name %[1]s netns %s", name, c.nodes[there.node].netns)
	c.nodes[there.node].ip(t, "link set %s up", name)
}

func (c *cluster) onBoth(t *testing.T, format string, args ...any) {
	t.Helper()
	for _, n := range c.nodes {
		n.ip(t, format, args...)
	}
}

// netns is the path of a network namespace.
type netns string

func newNetns(t *testing.T) netns {
	t.Helper()
	n := netns(kerneltest.RemovableNetns(t))
	for _, key := range []string{"ipv6/conf/default/accept_dad", "ipv4/conf/default/rp_filter", "ipv4/conf/all/rp_filter"} {
		must(t, n.do(func() error { return os.WriteFile("/proc/sys/net/"+key, []byte("0"), 0) }))
	}
	return n
}

// do calls f in the namespace, which its sockets and processes keep.
func (n netns) do(f func() error) error {
	file, err := os.Open(string(n))
	if err != nil {
		return err
	}
	defer file.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- err
			return
		}
		done <- f()
	}()
	return <-done
}

func (n netns) run(cmd *exec.Cmd) error {
	return n.do(func() error {
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", cmd, err, out)
		}
		return nil
	})
}

func (n netns) ip(t *testing.T, format string, args ...any) {
	t.Helper()
	must(t, n.run(exec.Command("ip", strings.Fields(fmt.Sprintf(format, args...))...)))
}

// forward makes a loopback address of the test reachable in the namespace.
func (n netns) forward(t *testing.T, address string) {
	t.Helper()
	var l net.Listener
	must(t, n.do(func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	}))
	t.Cleanup(func() { l.Close() })
	relay := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	go func() {
		for inner, err := l.Accept(); err == nil; inner, err = l.Accept() {
			if outer, err := net.Dial("tcp", address); err == nil {
				go relay(inner, outer)
				go relay(outer, inner)
			}
		}
	}()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func encode[T any](t *testing.T, value T) string {
	t.Helper()
	text, err := json.Marshal(value)
	must(t, err)
	return string(text)
}
