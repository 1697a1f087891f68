// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/test/lab/image"
)

// CreatePod creates a Pod object on the node, with a networks annotation unless networks is empty.
func (n *BareNode) CreatePod(ctx context.Context, namespace, name, networks string) (*corev1.Pod, error) {
	pod := &corev1.Pod{
		Name: name,
		Spec: corev1.PodSpec{NodeName: n.Name, Containers: []corev1.Container{{Name: "main", Image: image.BusyboxName}}},
	}
	if networks != "" {
		pod.Annotations = map[string]string{"k8s.v1.cni.cncf.io/networks": networks}
	}
	return n.Client.CoreV1().Pods(namespace).Create(ctx, pod, metav1.CreateOptions{})
}

// DeletePod deletes a Pod object at once.
func (n *BareNode) DeletePod(ctx context.Context, pod *corev1.Pod) error {
	return n.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, *metav1.NewDeleteOptions(0))
}

// Sandbox is a pod's network namespace on a bare node.
type Sandbox struct {
	ID    string
	NetNS string // path on the node
	Pod   *corev1.Pod
}

// NewSandbox creates a network namespace for a pod.
func (n *BareNode) NewSandbox(ctx context.Context, pod *corev1.Pod) (Sandbox, error) {
	random := make([]byte, 32)
	rand.Read(random)
	id := hex.EncodeToString(random)
	s := Sandbox{ID: id, NetNS: "/run/netns/cni-" + id[:16], Pod: pod}
	return s, n.run(ctx, "ip", "netns", "add", path.Base(s.NetNS))
}

// RemoveSandbox deletes a sandbox's network namespace.
func (n *BareNode) RemoveSandbox(ctx context.Context, s Sandbox) error {
	return n.run(ctx, "ip", "netns", "delete", path.Base(s.NetNS))
}

// Runtime returns the arguments that containerd passes for the sandbox.
func (s Sandbox) Runtime() *libcni.RuntimeConf {
	return &libcni.RuntimeConf{
		ContainerID: s.ID,
		NetNS:       s.NetNS,
		IfName:      "eth0",
		Args: [][2]string{
			{"IgnoreUnknown", "1"},
			{"K8S_POD_NAMESPACE", s.Pod.Namespace},
			{"K8S_POD_NAME", s.Pod.Name},
			{"K8S_POD_INFRA_CONTAINER_ID", s.ID},
			{"K8S_POD_UID", string(s.Pod.UID)},
		},
		CapabilityArgs: map[string]any{"io.kubernetes.cri.pod-annotations": s.Pod.Annotations},
	}
}

// Network loads a .conflist or .conf file from the node.
func (n *BareNode) Network(file string) (*libcni.NetworkConfigList, error) {
	content, err := os.ReadFile(n.Path(file))
	if err != nil {
		return nil, err
	}
	if path.Ext(file) == ".conflist" {
		return libcni.NetworkConfFromBytes(content)
	}
	plugin, err := libcni.NetworkPluginConfFromBytes(content)
	if err != nil {
		return nil, err
	}
	return libcni.NetworkConfFromBytes(fmt.Appendf(nil, `{"cniVersion":%q,"name":%q,"plugins":[%s]}`,
		plugin.Network.CNIVersion, plugin.Network.Name, content))
}

// CNI returns a libcni that runs plugins on the node. Unless started is nil, it is called with each
// plugin that has just started. A plugin's error is a *types.Error, or wraps an *exec.ExitError if the
// plugin printed none.
func (n *BareNode) CNI(started func(*exec.Cmd)) *libcni.CNIConfig {
	return libcni.NewCNIConfigWithCacheDir([]string{pluginDir}, n.Path("/var/lib/cni"), &pluginRunner{node: n, started: started})
}

// pluginRunner implements invoke.Exec.
type pluginRunner struct {
	version.PluginDecoder
	node    *BareNode
	started func(*exec.Cmd)
}

// FindInPath returns a plugin's path on the node.
func (*pluginRunner) FindInPath(plugin string, _ []string) (string, error) {
	return path.Join(pluginDir, plugin), nil
}

// ExecPlugin runs a plugin without the caller's own environment.
func (r *pluginRunner) ExecPlugin(ctx context.Context, plugin string, stdin []byte, env []string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, plugin)
	cmd.Env = append(slices.DeleteFunc(env, func(v string) bool { return !strings.HasPrefix(v, "CNI_") }), environment()...)
	var stdout, stderr bytes.Buffer
	cmd.Stdin = bytes.NewReader(stdin)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := r.node.StartCommand(cmd); err != nil {
		return nil, err
	}
	if r.started != nil {
		r.started(cmd)
	}
	err := cmd.Wait()
	if err == nil {
		return stdout.Bytes(), nil
	}
	if reported := new(types.Error); json.Unmarshal(stdout.Bytes(), reported) == nil && reported.Msg != "" {
		return nil, reported
	}
	return nil, fmt.Errorf("%w: %s", err, &stderr)
}
