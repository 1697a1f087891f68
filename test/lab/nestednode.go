// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/version"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// Namespaces are the network and mount namespaces of a process in a BareMachine.
type Namespaces struct {
	PID string

	m *BareMachine
}

// Hold runs the script setup under the command enter, such as unshare, and keeps the namespaces.
func (m *BareMachine) Hold(ctx context.Context, enter, setup string) (Namespaces, error) {
	args := slices.Concat(strings.Fields(enter), shell(setup+"\nsleep 1000000 >/dev/null 2>&1 & echo $!"))
	pid, err := m.vm.Exec(ctx, args...)
	return Namespaces{PID: strings.TrimSpace(pid), m: m}, err
}

// Enter returns the command that runs its arguments in the namespaces.
func (ns Namespaces) Enter() string { return "/bin/nsenter -n -m -t " + ns.PID }

// Script runs a shell script in the namespaces and returns its trimmed stdout.
func (ns Namespaces) Script(ctx context.Context, script string) (string, error) {
	out, err := ns.m.vm.Exec(ctx, append(strings.Fields(ns.Enter()), shell(script)...)...)
	return strings.TrimSpace(out), err
}

// Start starts a shell script in the namespaces. name must be unique in the VM, and names its log file.
func (ns Namespaces) Start(name, script string) error {
	return ns.m.vm.start(name, append(strings.Fields(ns.Enter()), shell(script)...)...)
}

// End kills a script from Start, which must have ended with exec.
func (m *BareMachine) End(ctx context.Context, name string) error {
	return m.vm.End(ctx, name, syscall.SIGKILL)
}

// NestedNode is a node in a BareMachine. As on a BareNode, its caller makes the CNI calls. It has the
// standard paths, a primary network, a link named data and a running agent.
type NestedNode struct {
	Namespaces
	Name string

	network *libcni.NetworkConfigList
	cni     *libcni.CNIConfig
}

// nestedRoot gives a nested node its own files. Its arguments are the content of PrimaryConf and
// agent.yaml.
const nestedRoot = `
for dir in /run /etc/cni /opt/cni /var/lib ` + nodeEtc + `; do mkdir -p $dir; mount -t tmpfs tmpfs $dir; done
mount -t sysfs sysfs /sys
mkdir -p /etc/cni/net.d ` + pluginDir + `
ln -s ` + nodeLab + `/plugins/* ` + pluginDir + `
echo %s >` + PrimaryConf + `
echo %s >` + agentConfig + `
ip link set lo up` + nodeSysctls

// StartNode adds a node, creates its Node object and starts its agent with the given agent.yaml. The
// agent's manifests must be applied; see ApplyAgentManifests.
func (m *BareMachine) StartNode(ctx context.Context, config string) (*NestedNode, error) {
	return m.startNode(ctx, agentBinary, config)
}

// StartPreviousNode is like StartNode, but the node runs the previous release. It needs StartMixedBareMachine.
func (m *BareMachine) StartPreviousNode(ctx context.Context, config string) (*NestedNode, error) {
	return m.startNode(ctx, path.Join(previousPrograms, Agent), config)
}

func (m *BareMachine) startNode(ctx context.Context, agent, config string) (*NestedNode, error) {
	m.nodes++
	n := &NestedNode{Name: fmt.Sprint("n", m.nodes)}
	primary, err := (&Node{Subnet: fmt.Sprintf("10.245.%d.0/24", m.nodes)}).primaryNetwork()
	if err != nil {
		return nil, err
	}
	n.Namespaces, err = m.Hold(ctx, "unshare -n -m", fmt.Sprintf(nestedRoot, Quote(string(primary)), Quote("nodeName: "+n.Name+"\n"+config)))
	if err != nil {
		return nil, err
	}
	if _, err := m.Script(ctx, fmt.Sprintf(`
		for link in %[1]s %[2]s; do ip link add $link-%[3]s up master ${link}0 type veth peer name $link netns %[4]s; done
		%[5]s sh -ec 'ip link set %[1]s up; ip link set %[2]s up; ip address add %[6]s/24 dev %[1]s; ip route add default via %[7]s'`,
		managementLink, dataLink, n.Name, n.PID, n.Enter(), m.address(m.nodes), m.address(0))); err != nil {
		return nil, err
	}
	if err := n.startAgent(ctx, agent); err != nil {
		return nil, fmt.Errorf("start the agent of %s: %w\n%s", n.Name, err, tail(filepath.Join(m.vm.Logs, Agent+"-"+n.Name+".log")))
	}
	n.cni = libcni.NewCNIConfigWithCacheDir([]string{pluginDir}, m.vm.cp.workspace.path("machine", n.Name), &nestedRunner{node: n})
	return n, nil
}

func (n *NestedNode) startAgent(ctx context.Context, agent string) error {
	cp := n.m.vm.cp
	client, err := kubernetes.NewForConfig(cp.Config())
	if err != nil {
		return err
	}
	if _, err := client.CoreV1().Nodes().Create(ctx, &corev1.Node{Name: n.Name}, metav1.CreateOptions{}); err != nil {
		return err
	}
	config, err := cp.agentKubeconfig(ctx, client, n.Name, cp.InsideURL())
	if err != nil {
		return err
	}
	if err := n.Start(Agent+"-"+n.Name, fmt.Sprintf("echo %s >%s\n%s install --config=%s\nexec %[3]s --config=%[4]s --kubeconfig=%[2]s",
		Quote(string(config)), agentKubeconfig, agent, agentConfig)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, n.m.vm.startTimeout(), errors.New("timed out"))
	defer cancel()
	published, err := n.Script(ctx, "until wget -q -O /dev/null http://127.0.0.1:9479/readyz 2>/dev/null; do sleep 2; done; cat "+WeftConf)
	if err != nil {
		return err
	}
	n.network, err = libcni.NetworkConfFromBytes([]byte(published))
	return err
}

// Add runs a sandbox's ADD.
func (n *NestedNode) Add(ctx context.Context, s Sandbox) error {
	_, err := n.cni.AddNetworkList(ctx, n.network, s.Runtime())
	return err
}

// Del runs a sandbox's DEL.
func (n *NestedNode) Del(ctx context.Context, s Sandbox) error {
	return n.cni.DelNetworkList(ctx, n.network, s.Runtime())
}

// nestedRunner implements invoke.Exec.
type nestedRunner struct {
	version.PluginDecoder
	node *NestedNode
}

// FindInPath returns a plugin's path on the node.
func (*nestedRunner) FindInPath(plugin string, _ []string) (string, error) {
	return path.Join(pluginDir, plugin), nil
}

// ExecPlugin runs a plugin without the caller's own environment.
func (r *nestedRunner) ExecPlugin(ctx context.Context, plugin string, stdin []byte, env []string) ([]byte, error) {
	command := []string{"printf %s", Quote(string(stdin)), "| env"}
	for _, v := range env {
		if strings.HasPrefix(v, "CNI_") {
			command = append(command, Quote(v))
		}
	}
	out, err := r.node.Script(ctx, strings.Join(append(command, plugin), " "))
	if err != nil && out != "" {
		err = errors.New(out) // the plugin's error, without the long command
	}
	return []byte(out), err
}

// Quote quotes text for a shell script.
func Quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
