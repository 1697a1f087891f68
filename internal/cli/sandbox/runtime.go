// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"

	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/planner/manifests"
	"github.com/weftnet/weft/internal/host/kernel"
)

// Paths inside the sandbox.
const (
	stateDir    = "/var/lib/weft"
	clusterFile = "/run/weft-cni/10-pods.conflist"
	cacheDir    = "/var/lib/cni"
)

// annotationsCapability is how containerd and CRI-O pass pod annotations to a plugin.
const annotationsCapability = "io.kubernetes.cri.pod-annotations"

// runtime makes the calls of a container runtime.
type runtime struct {
	cni      *libcni.CNIConfig
	loopback *libcni.NetworkConfigList
	network  *libcni.NetworkConfigList
	// networks holds the delegates that do not come from NADs.
	networks []netconf.Network
	errs     []error // unreadable configuration files
}

// newRuntime loads the CNI configurations in dir and generates those that are missing.
func newRuntime(dir string, binDirs []string, stderr io.Writer) (*runtime, error) {
	files, err := findFiles(dir)
	if err != nil {
		return nil, err
	}
	if files.pods == "" {
		conf := confFile{clusterFile, podNetwork(kernel.HasIPv6())}
		if err := writeConf(conf); err != nil {
			return nil, fmt.Errorf("write pod network: %w", err)
		}
		files.all = append(files.all, conf)
	}
	network, err := files.runtimeConf(binDirs[0])
	if err != nil {
		return nil, err
	}
	loopback, err := libcni.NetworkConfFromBytes([]byte(
		`{"cniVersion":"1.0.0","name":"cni-loopback","plugins":[{"type":"loopback"}]}`))
	if err != nil {
		return nil, fmt.Errorf("read conf: %w", err)
	}
	return &runtime{
		cni:      libcni.NewCNIConfigWithCacheDir(binDirs, cacheDir, &loggingExec{log: stderr}),
		loopback: loopback,
		network:  network,
		networks: files.networks(network),
		errs:     files.errs,
	}, nil
}

func writeConf(f confFile) error {
	if err := os.MkdirAll(filepath.Dir(f.path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(f.path, f.data, 0o644)
}

// podNetwork returns the default primary network, a bridge with IPv4 and optionally IPv6.
func podNetwork(ipv6 bool) []byte {
	ranges, routes := `[{"subnet": "10.244.0.0/24"}]`, `{"dst": "0.0.0.0/0"}`
	if ipv6 {
		ranges += `, [{"subnet": "fd00:10:244::/64"}]`
		routes += `, {"dst": "::/0"}`
	}
	return []byte(`{
  "cniVersion": "1.0.0",
  "name": "pods",
  "plugins": [{
    "type": "bridge", "bridge": "` + clusterBridge + `", "isGateway": true,
    "ipam": {
      "type": "host-local",
      "ranges": [` + ranges + `],
      "routes": [` + routes + `]
    }
  }]
}`)
}

// podSandbox is a pod with its runtime identity.
type podSandbox struct {
	id    string // container ID
	netns string // path
	pod   manifests.Pod
}

// newPodSandbox derives a stable container ID from the pod's name.
func newPodSandbox(pod manifests.Pod) podSandbox {
	sum := sha256.Sum256([]byte(pod.Namespace + "/" + pod.Name))
	s := podSandbox{id: hex.EncodeToString(sum[:]), pod: pod}
	name := pod.Namespace + "." + pod.Name
	if !regexp.MustCompile(`^[a-z0-9][-.a-z0-9]{0,200}$`).MatchString(name) {
		name = s.id
	}
	s.netns = filepath.Join(netnsDir, name)
	return s
}

// call returns the CNI arguments for one of the pod's interfaces.
func (s podSandbox) call(ifName string) *libcni.RuntimeConf {
	annotations := s.pod.Annotations
	if annotations == nil {
		annotations = map[string]string{}
	}
	uid := s.pod.UID
	if uid == "" { // normally assigned by the API server
		uid = fmt.Sprintf("%s-%s-%s-%s-%s", s.id[:8], s.id[8:12], s.id[12:16], s.id[16:20], s.id[20:32])
	}
	return &libcni.RuntimeConf{
		ContainerID: s.id,
		NetNS:       s.netns,
		IfName:      ifName,
		Args: [][2]string{
			{"IgnoreUnknown", "1"},
			{"K8S_POD_NAMESPACE", s.pod.Namespace},
			{"K8S_POD_NAME", s.pod.Name},
			{"K8S_POD_INFRA_CONTAINER_ID", s.id},
			{"K8S_POD_UID", uid},
		},
		CapabilityArgs: map[string]any{annotationsCapability: annotations},
	}
}

// add attaches a pod: its loopback first, then everything else in one call.
func (r *runtime) add(ctx context.Context, s podSandbox) error {
	if _, err := r.cni.AddNetworkList(ctx, r.loopback, s.call("lo")); err != nil {
		return fmt.Errorf("add loopback: %w", err)
	}
	_, err := r.cni.AddNetworkList(ctx, r.network, s.call("eth0"))
	return withCode(err)
}

func (r *runtime) check(ctx context.Context, s podSandbox) error {
	if err := r.cni.CheckNetworkList(ctx, r.network, s.call("eth0")); err != nil {
		return fmt.Errorf("check: %w", withCode(err))
	}
	return nil
}

// del detaches a pod. Runtimes also call DEL after a failed ADD.
func (r *runtime) del(ctx context.Context, s podSandbox) error {
	return errors.Join(
		withCode(r.cni.DelNetworkList(ctx, r.network, s.call("eth0"))),
		r.cni.DelNetworkList(ctx, r.loopback, s.call("lo")),
	)
}

// gc calls GC with pods as the valid attachments.
func (r *runtime) gc(ctx context.Context, pods []podSandbox) error {
	valid := []types.GCAttachment{}
	for _, s := range pods {
		valid = append(valid, types.GCAttachment{ContainerID: s.id, IfName: "eth0"})
	}
	return withCode(r.cni.GCNetworkList(ctx, r.network, &libcni.GCArgs{ValidAttachments: valid}))
}

func (r *runtime) status(ctx context.Context) error {
	return withCode(r.cni.GetStatusNetworkList(ctx, r.network))
}

// withCode appends the CNI error code, which users can look up.
func withCode(err error) error {
	if e, ok := errors.AsType[*types.Error](err); ok && e.Code != 0 {
		return fmt.Errorf("%w (CNI error code %d)", err, e.Code)
	}
	return err
}
