// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/test/lab/box"
)

// BareKubeconfig is the path of the administrator's kubeconfig on a bare node.
const BareKubeconfig = nodeEtc + "/admin.kubeconfig"

const pluginDir = "/opt/cni/bin"

// BareNode is a node without a kubelet or container runtime, whose caller makes the CNI calls. It has
// the standard paths, the reference plugins, PrimaryConf and a link named data. It stops with the
// control plane.
type BareNode struct {
	*Node
	Client *kubernetes.Clientset // the administrator's, unaffected by SetAPIReachable

	api relay // to the API server
}

// BareOptions adds host files to a bare node, whose own files are in memory. Keys are paths on the node.
type BareOptions struct {
	Copy map[string]string // executables
	Bind map[string]string // files or directories
}

// StartBareNode adds a bare node and creates its Node object.
func (cp *ControlPlane) StartBareNode(ctx context.Context, o BareOptions) (*BareNode, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("start node: must run as root")
	}

	config := cp.Config()
	config.QPS = -1
	config.ContentType = runtime.ContentTypeProtobuf
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, err
	}

	n := &BareNode{Client: client}
	if n.Node, err = cp.newNode("", nil); err != nil {
		return nil, err
	}
	if err := n.runSteps(ctx,
		n.makeBox,
		n.setSysctls,
		func(ctx context.Context) error { return n.makeBareRoot(ctx, o) },
		func(ctx context.Context) error {
			return ip(ctx, n.box, "link add "+dataLink+" up type veth peer name switch", "link set switch up")
		},
		n.startAPIProxy,
		func(ctx context.Context) error {
			_, err := client.CoreV1().Nodes().Create(ctx, &corev1.Node{Name: n.Name}, metav1.CreateOptions{})
			return err
		},
	); err != nil {
		return nil, err
	}
	return n, nil
}

func (n *BareNode) makeBareRoot(ctx context.Context, o BareOptions) error {
	plugins, err := n.cp.plugins(ctx)
	if err != nil {
		return err
	}
	entries, errPlugins := os.ReadDir(plugins.Dir)
	admin, errAdmin := kubeconfig("https://"+proxyAddress, n.cp.config.TLSClientConfig)
	network, errNetwork := n.primaryNetwork()
	if err := errors.Join(errPlugins, errAdmin, errNetwork); err != nil {
		return err
	}
	root := box.Root{
		Hostname: n.Name,
		Size:     "4g",
		Memory:   []string{"/run", "/tmp"},
		Fresh:    []string{"/etc/cni", "/opt/cni", "/var/lib/cni", "/var/lib/kubelet", "/var/lib/weft", "/etc/kubernetes", nodeLab, nodeBin},
		Bind:     map[string]string{nodeLog: n.Logs},
		Copy:     map[string]string{},
		Write:    map[string][]byte{BareKubeconfig: admin, PrimaryConf: network},
	}
	for _, e := range entries {
		root.Copy[path.Join(pluginDir, e.Name())] = plugins.Path(e.Name())
	}
	maps.Copy(root.Copy, o.Copy)
	maps.Copy(root.Bind, o.Bind)
	return n.box.SetRoot(root)
}

// Path returns the host's path to a file on the node. The file's path must not pass through an
// absolute symbolic link such as /var/run, which would lead back to the host.
func (n *BareNode) Path(file string) string {
	return path.Join("/proc", strconv.Itoa(n.PID()), "root", file)
}

// StartDaemon starts a process that logs to name.log in Logs. End stops it and Start restarts it.
func (n *BareNode) StartDaemon(name string, args ...string) error { return n.start(name, args...) }

// Process is a process on a bare node. The IDs are those of the node's PID namespace.
type Process struct {
	PID, Parent int
	Name        string
}

// Processes lists the node's processes, including zombies but not its init.
func (n *BareNode) Processes() ([]Process, error) {
	entries, err := os.ReadDir(n.Path("/proc"))
	if err != nil {
		return nil, err
	}
	var all []Process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == 1 {
			continue
		}
		content, err := os.ReadFile(n.Path("/proc/" + e.Name() + "/stat"))
		if err != nil {
			continue // it has exited
		}
		stat := string(content)
		end := strings.LastIndexByte(stat, ')')
		p := Process{PID: pid, Name: stat[strings.IndexByte(stat, '(')+1 : end]}
		if _, err := fmt.Sscan(stat[end+1:], new(string), &p.Parent); err != nil {
			return nil, fmt.Errorf("parse %q: %w", stat, err)
		}
		all = append(all, p)
	}
	return all, nil
}
