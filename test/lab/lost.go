// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"syscall"
)

// ForgetSandboxes kills the kubelet and containerd of a node made of namespaces, and moves containerd's files aside. The
// pods' processes and network namespaces stay, and will get no CNI DEL. Call RestartServices next.
func (n *Node) ForgetSandboxes(ctx context.Context) error {
	if err := errors.Join(n.End(ctx, Kubelet, syscall.SIGKILL), n.End(ctx, Containerd, syscall.SIGKILL)); err != nil {
		return err
	}
	return n.run(ctx, "sh", "-ec", `
		for dir in /var/lib/containerd /run/containerd; do
			aside=$(mktemp -d $dir/.lost-XXXXXX)
			mv $dir/* $aside
		done`)
}

// RestartServices starts containerd with the lab's images, and the kubelet, after ForgetSandboxes.
func (n *Node) RestartServices(ctx context.Context) error {
	return n.runSteps(ctx, n.startRuntime, func(context.Context) error { return n.Start(Kubelet) }, n.Ready)
}

// RemoveForgottenFiles deletes what ForgetSandboxes has moved aside. The pods' processes must have ended.
func (n *Node) RemoveForgottenFiles(ctx context.Context) error {
	return n.run(ctx, "sh", "-ec", `
		for dir in $(cut -d' ' -f2 /proc/mounts | grep '^/run/containerd/.lost-' | sort -r); do umount -l $dir; done
		rm -rf /var/lib/containerd/.lost-* /run/containerd/.lost-*`)
}
