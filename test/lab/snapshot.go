// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"syscall"
)

// SnapshotEtcd saves etcd's content for RestoreEtcd. It uses etcdctl if that is among the Kubernetes binaries,
// and otherwise copies the data directory, as a snapshot of the disk does.
func (cp *ControlPlane) SnapshotEtcd(ctx context.Context) error {
	if cp.kube.Has("etcdctl") {
		return cp.inData(ctx, fmt.Sprintf("%q --endpoints=127.0.0.1:2379 snapshot save snapshot", cp.kube.Path("etcdctl")))
	}
	if err := cp.box.Signal(Etcd, syscall.SIGSTOP); err != nil {
		return err
	}
	errCopy := cp.inData(ctx, "cp -a etcd snapshot")
	errContinue := cp.box.Signal(Etcd, syscall.SIGCONT)
	return errors.Join(errCopy, errContinue)
}

// RestoreEtcd returns to the snapshot without raising its revision, and restarts the control plane and the kubelets.
func (cp *ControlPlane) RestoreEtcd(ctx context.Context) error {
	restore := "cp -a snapshot etcd"
	if cp.kube.Has("etcdctl") {
		tool := "etcdctl"
		if cp.kube.Has("etcdutl") {
			tool = "etcdutl"
		}
		restore = fmt.Sprintf("%q snapshot restore snapshot --data-dir=etcd", cp.kube.Path(tool))
	}

	for _, name := range []string{ControllerManager, Scheduler, APIServer, Etcd} {
		if err := cp.End(ctx, name, syscall.SIGKILL); err != nil {
			return err
		}
	}
	if err := cp.inData(ctx, "rm -r etcd && "+restore+" && rm -r snapshot"); err != nil {
		return err
	}

	restartAPI := func(ctx context.Context) error { return errors.Join(cp.Start(APIServer), cp.Ready(ctx)) } // with the flags of SetFlag
	for _, step := range []func(context.Context) error{cp.startEtcd, restartAPI, cp.startControllers} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	for _, n := range cp.Nodes() {
		if err := n.End(ctx, Kubelet, syscall.SIGTERM); err != nil {
			return err
		}
		if err := n.Start(Kubelet); err != nil {
			return err
		}
	}
	return nil
}

func (cp *ControlPlane) inData(ctx context.Context, script string) error {
	return cp.script(ctx, "snapshot", fmt.Sprintf("cd %q && %s", cp.workspace.path("data"), script))
}
