// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"

	"github.com/weftnet/weft/test/lab/guest"
)

// VirtHandler is the name of virt-handler's process and log file on a node.
const VirtHandler = "virt-handler"

// The CPU model and machine type that the nodes of KubeVirt.AddHandler offer.
const (
	CPUModel    = "Nehalem"
	MachineType = "pc-q35-7.2"
)

const launcherArchive = "virt-launcher.tar"

// hideHost keeps virt-handler and its pods from the host's /dev/kvm, which they would open, and from
// the kernel-wide KSM settings. The node's mounts do not propagate to the host.
const hideHost = `
mkdir /run/dev
mount -t tmpfs -o mode=755 tmpfs /run/dev
mkdir /run/dev/net /run/dev/pts /run/dev/shm
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/kmsg /dev/fd /run/dev
mknod -m 666 /run/dev/net/tun c 10 200
ln -s /proc/self/fd/0 /run/dev/stdin # for nft
mount --bind /run/dev /dev
mount -t tmpfs tmpfs /sys/kernel/mm/ksm || test ! -e /sys/kernel/mm/ksm
`

// handlerFiles creates what virt-handler's pod would have. The XML files replace the output of KubeVirt's
// node-labeller.sh, which creates /dev/kvm and makes it writable for all.
const handlerFiles = `
mkdir -p /pods
mount --bind /var/lib/kubelet/pods /pods
cp ` + nodeImages + `/virt-chroot /usr/bin
echo qemu:x:107:107::/:/bin/false >>/etc/passwd
mkdir -p /run/kubevirt /run/kubevirt-private /var/lib/kubevirt-node-labeller
cd /var/lib/kubevirt-node-labeller
echo '<cpu/>' >supported_features.xml
echo '<domainCapabilities><cpu><mode name="host-model"><model>` + CPUModel + `</model><vendor>Intel</vendor></mode>
	<mode name="custom"><model usable="yes">` + CPUModel + `</model></mode></cpu></domainCapabilities>' >virsh_domcapabilities.xml
echo '<capabilities><host><cpu/><topology><cells/></topology></host>
	<guest><arch><machine>` + MachineType + `</machine></arch></guest></capabilities>' >capabilities.xml
`

// AddHandler lets a node run emulated VMs, and waits until it is schedulable for them. virt-handler runs as
// a process of the node. The node loses most of /dev, so remove it afterwards.
func (k *KubeVirt) AddHandler(ctx context.Context, n *Node) error {
	if err := k.shareHandler(ctx, n); err != nil {
		return err
	}
	if err := n.run(ctx, "sh", "-ec", hideHost+handlerFiles); err != nil {
		return err
	}
	if err := n.ImportImage(ctx, path.Join(nodeImages, launcherArchive)); err != nil {
		return err
	}
	// Launchers request storage, which the lab's kubelet does not measure.
	_, err := k.cp.Kubectl(ctx, "", "patch", "node/"+n.Name, "--subresource=status", `--patch={"status":{"capacity":{"ephemeral-storage":"1Gi"}}}`)
	if err != nil {
		return err
	}
	binary := path.Join(nodeImages, VirtHandler)
	err = n.start(VirtHandler, "/usr/bin/env", "NODE_NAME="+n.Name, "MY_POD_IP="+n.Address, binary, "--kubeconfig="+binary+".kubeconfig",
		"--hostname-override="+n.Name, "--pod-ip-address="+n.Address)
	if err != nil {
		return err
	}
	_, err = k.cp.Kubectl(ctx, "", "wait", "node/"+n.Name, "--timeout="+readyTimeout.String(),
		`--for=jsonpath={.metadata.labels.kubevirt\.io/schedulable}=true`)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, tail(filepath.Join(n.Logs, VirtHandler+".log")))
	}
	return nil
}

// shareHandler puts virt-handler's files and the launcher image into the directory that the nodes share.
func (k *KubeVirt) shareHandler(ctx context.Context, n *Node) error {
	shared := func(name string) string { return k.cp.workspace.path("images", name) }
	if _, err := os.Stat(shared(launcherArchive)); err == nil {
		return nil
	}
	root, errRoot := guest.Root(ctx, k.cp.builder.Cache(), k.cp.options.Progress)
	source, errSource := k.cp.builder.KubeVirtSource(ctx)
	if err := errors.Join(errRoot, errSource,
		linkOrCopy(k.Programs.Path(VirtHandler), shared(VirtHandler)),
		linkOrCopy(k.Programs.Path("virt-chroot"), shared("virt-chroot")),
		k.writeKubeconfig(shared(VirtHandler+".kubeconfig"), "handler"),
	); err != nil {
		return err
	}
	return guest.WriteLauncherImage(ctx, shared(launcherArchive), n.vmStore(), root, k.Programs.Dir, source)
}
