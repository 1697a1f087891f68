// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/weftnet/weft/test/lab/vm"
)

// Cilium is the name of the process of Cilium's agent, and of its log file.
const Cilium = "cilium-agent"

// ciliumTimeout allows for loading and verifying BPF programs on an emulated CPU.
const ciliumTimeout = 20 * time.Minute

// StartCiliumMachine adds a VM node whose primary network is Cilium. Call ConfigureCilium first. The node starts with
// the given taints. Cilium's agent runs only in a VM, because it changes kernel-wide settings.
func (cp *ControlPlane) StartCiliumMachine(ctx context.Context, name string, taints ...corev1.Taint) (*Node, error) {
	// Look for the host's programs first, because building Cilium takes minutes.
	compiler, err := exec.LookPath(clang)
	if err != nil {
		return nil, fmt.Errorf("%w; install the Debian package %s", err, clang)
	}

	files := map[string]string{}
	if err := addIPTables(ctx, files); err != nil {
		return nil, err
	}
	set, source, err := cp.builder.Cilium(ctx)
	if err != nil {
		return nil, err
	}
	files["/usr/bin/clang"], err = cp.startCiliumCompiler(compiler, source)
	if err != nil {
		return nil, err
	}
	files[path.Join(nodeBin, Cilium)] = set.Path("daemon")
	files["/opt/cni/bin/cilium-cni"] = set.Path("cilium-cni")
	// Starting the health endpoint compiles the BPF program of all pods, which could outlast a CNI ADD.
	files["/usr/bin/cilium-health-responder"] = set.Path("responder")
	err = filepath.WalkDir(filepath.Join(source, "bpf"), func(file string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files["/var/lib/cilium"+strings.TrimPrefix(file, source)] = file
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	// Cilium's operator would create these. The agent needs it for nothing else here.
	crds := filepath.Join(source, "pkg/k8s/apis/cilium.io/client/crds")
	if _, err := cp.Kubectl(ctx, "", "apply", "--server-side", "--recursive", "--filename="+crds); err != nil {
		return nil, err
	}

	n, err := cp.launchMachine(ctx, name, &machine{
		memory: 4096,
		files:  files,
		modules: []string{
			"xfrm_user", "nfnetlink", "sch_ingress", "cls_bpf", "tcp_diag", "udp_diag", "loop",
			"nft_compat", "nft_chain_nat", "nft_ct", "nf_conntrack_netlink", "xt_comment", "xt_conntrack", "xt_CT", "xt_mark", "xt_nat", "xt_socket", "xt_tcpudp",
		},
	})
	if err != nil {
		return n, err
	}
	// The kubelet comes last, because it would slow the start of Cilium's agent.
	return n, n.runSteps(ctx,
		func(ctx context.Context) error { return n.run(ctx, "rm", PrimaryConf) },
		func(ctx context.Context) error { return n.register(ctx, taints) },
		n.startCilium, n.startKubelet, n.Ready)
}

// addIPTables adds the host's iptables to a VM's files. Without it, Cilium refuses to replace kube-proxy.
func addIPTables(ctx context.Context, files map[string]string) error {
	program, err := vm.Program(ctx, "xtables-nft-multi")
	if err != nil {
		return fmt.Errorf("%w; install the Debian package iptables", err)
	}
	maps.Copy(files, program)
	for _, name := range []string{"iptables", "ip6tables"} {
		files["/usr/bin/"+name] = program["/usr/bin/xtables-nft-multi"]
	}
	extensions, err := filepath.Glob("/usr/lib/*/xtables/*.so")
	for _, file := range extensions {
		files[file] = file
	}
	return err
}

// register creates the Node object, from which Cilium reads the node's address and pod CIDR.
func (n *Node) register(ctx context.Context, taints []corev1.Taint) error {
	client, err := kubernetes.NewForConfig(n.cp.Config())
	if err != nil {
		return err
	}
	_, err = client.CoreV1().Nodes().Create(ctx, &corev1.Node{
		Name:   n.Name,
		Spec:   corev1.NodeSpec{PodCIDR: n.Subnet, Taints: taints},
		Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: n.Address}}},
	}, metav1.CreateOptions{})
	return err
}

// RestartCilium stops Cilium's agent if it runs, and starts it with the current ConfigMap.
func (n *Node) RestartCilium(ctx context.Context) error {
	// The templates show startCilium when the new agent has compiled its programs.
	const stop = "killall " + Cilium + "; while pidof " + Cilium + "; do sleep 1; done; rm -rf /run/cilium/state/templates"
	if err := n.run(ctx, "sh", "-c", stop); err != nil {
		return err
	}
	return n.startCilium(ctx)
}

// startCilium starts the agent and waits until it has compiled the programs of the host and the pods.
func (n *Node) startCilium(ctx context.Context) error {
	config, err := n.cp.shareCiliumConfig(ctx)
	if err != nil {
		return err
	}
	// The other flags make up for the pod's mounts and the emulated CPU.
	err = n.start(Cilium, path.Join(nodeBin, Cilium), "--config-dir="+config,
		"--k8s-kubeconfig-path="+path.Join(share, "pki", "inside.kubeconfig"), "--procfs=/proc", "--enable-gops=false",
		"--write-cni-conf-when-ready=/etc/cni/net.d/05-cilium.conflist", "--hive-start-timeout="+ciliumTimeout.String())
	if err != nil {
		return err
	}
	const script = `for object in bpf_host.o bpf_lxc.o; do
		until find /run/cilium/state/templates -name $object -size +0 | grep -q .; do pidof ` + Cilium + ` > /dev/null || exit; sleep 10; done
	done`
	ctx, cancel := context.WithTimeoutCause(ctx, ciliumTimeout, errors.New("timed out"))
	defer cancel()
	if err := n.run(ctx, "sh", "-c", script); err != nil {
		return fmt.Errorf("wait for Cilium: %w\n%s", err, tail(filepath.Join(n.Logs, Cilium+".log")))
	}
	return nil
}
