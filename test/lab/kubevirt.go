// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"

	"k8s.io/client-go/rest"

	"github.com/weftnet/weft/test/lab/box"
	"github.com/weftnet/weft/test/lab/build"
	"github.com/weftnet/weft/test/lab/guest"
)

// Names of the processes that StartKubeVirt adds, and of their log files.
const (
	VirtAPI        = "virt-api"
	VirtController = "virt-controller"
)

// KubeVirtAccount is the prefix of KubeVirt's user names. Only they may write a VMI's status.
const KubeVirtAccount = "system:serviceaccount:kubevirt:kubevirt-"

const virtAPIPort = "8443"

const kubeVirtConfig = `
apiVersion: kubevirt.io/v1
kind: KubeVirt
metadata: {name: kubevirt, namespace: kubevirt}
spec:
  configuration:
    developerConfiguration: {useEmulation: true}
    network: {binding: {tap: {domainAttachmentType: tap}}} # unlike the bridge binding, it needs no dummy link
    migrations: {disableTLS: true}
    virtualMachineOptions: {disableSerialConsoleLog: {}}
`

// KubeVirt is KubeVirt's control plane. It runs beside the API server and not in pods.
type KubeVirt struct {
	Programs build.Set

	cp        *ControlPlane
	manifests string
}

// StartKubeVirt builds and installs virt-api and virt-controller, and waits until the webhooks answer.
// Call Stop also after an error, unless the result is nil.
func (cp *ControlPlane) StartKubeVirt(ctx context.Context) (*KubeVirt, error) {
	programs, err := cp.builder.KubeVirt(ctx)
	if err != nil {
		return nil, err
	}
	manifests, err := exec.CommandContext(ctx, programs.Path("manifests"), "https://"+managementIP+":"+virtAPIPort, cp.pki("ca.crt")).Output()
	if err != nil {
		return nil, fmt.Errorf("generate KubeVirt's manifests: %w", err)
	}
	k := &KubeVirt{Programs: programs, cp: cp, manifests: string(manifests)}
	for _, step := range []func(context.Context) error{cp.DefaultRoles, k.install, k.startDaemons, k.ready} {
		if err := step(ctx); err != nil {
			return k, fmt.Errorf("start KubeVirt: %w\n%s", err, tail(cp.workspace.log(VirtAPI+".log")))
		}
	}
	return k, nil
}

func (k *KubeVirt) install(ctx context.Context) error {
	// virt-api requires a CA for aggregated requests, although it gets none here.
	requestCA := fmt.Sprintf(`{"data":{"requestheader-client-ca-file":%q}}`, k.cp.authority.pem)
	for _, c := range []struct {
		input string
		args  []string
	}{
		{`{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"kubevirt"}}`, []string{"apply", "--filename=-"}},
		{k.manifests, []string{"create", "--validate=false", "--filename=-"}},
		{"", []string{"wait", "--for=condition=Established", "--timeout=2m", "crd", "--all"}},
		{kubeVirtConfig, []string{"create", "--validate=false", "--filename=-"}},
		// KubeVirt ignores a configuration that virt-operator has not yet given a phase.
		{kubeVirtConfig, []string{
			"patch", "--filename=-", "--subresource=status", "--type=merge",
			`--patch={"status":{"phase":"Deployed","defaultArchitecture":"amd64"}}`,
		}},
		{"", []string{"patch", "configmap", "extension-apiserver-authentication", "--namespace=kube-system", "--type=merge", "--patch=" + requestCA}},
	} {
		if _, err := k.cp.Kubectl(ctx, c.input, c.args...); err != nil {
			return err
		}
	}
	return nil
}

func (k *KubeVirt) startDaemons(context.Context) error {
	serving, err := k.cp.authority.issue(subject{name: VirtAPI, hosts: []string{managementIP}})
	if err != nil {
		return err
	}
	if err := serving.write(k.cp.workspace.path("pki"), VirtAPI); err != nil {
		return err
	}
	cert, key := k.cp.pki(VirtAPI+".crt"), k.cp.pki(VirtAPI+".key")
	return errors.Join(
		k.start(VirtAPI, "apiserver", "--port="+virtAPIPort,
			"--tls-cert-file="+cert, "--tls-key-file="+key, "--handler-cert-file="+cert, "--handler-key-file="+key),
		// virt-controller exits if it cannot renew its lease, which takes long on a busy host.
		k.start(VirtController, "controller", "--launcher-image="+guest.LauncherImage, "--prom-cert-file="+cert, "--prom-key-file="+key,
			"--leader-elect-lease-duration=10m", "--leader-elect-renew-deadline=5m"))
}

// start runs a daemon with the permissions of its service account.
func (k *KubeVirt) start(name, account string, args ...string) error {
	config := k.cp.pki(name + ".kubeconfig")
	if err := k.writeKubeconfig(config, account); err != nil {
		return err
	}
	_, err := k.cp.box.Start(box.Process{
		Name: name,
		Args: slices.Concat([]string{k.Programs.Path(name), "--kubeconfig=" + config}, args),
		Env:  append(environment(), "TMPDIR="+k.cp.workspace.path("data")),
		Log:  k.cp.workspace.log(name + ".log"),
	})
	return err
}

func (k *KubeVirt) writeKubeconfig(file, account string) error {
	pair, err := k.cp.authority.issue(subject{name: KubeVirtAccount + account})
	if err != nil {
		return err
	}
	return writeKubeconfig(file, k.cp.InsideURL(), rest.TLSClientConfig{CAData: k.cp.authority.pem, CertData: pair.cert, KeyData: pair.key})
}

func (k *KubeVirt) ready(ctx context.Context) error {
	const vmi = `{"apiVersion":"kubevirt.io/v1","kind":"VirtualMachineInstance","metadata":{"name":"probe","namespace":"kubevirt"},
		"spec":{"domain":{"devices":{},"memory":{"guest":"128Mi"}}}}`
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, errors.New("timed out"))
	defer cancel()
	return poll(ctx, func() error {
		conn, err := k.cp.box.DialContext(ctx, "tcp", managementIP+":"+virtAPIPort) // much cheaper than kubectl
		if err != nil {
			return err
		}
		conn.Close()
		_, err = k.cp.Kubectl(ctx, vmi, "create", "--dry-run=server", "--validate=false", "--filename=-")
		return err
	})
}

// Stop uninstalls KubeVirt. Delete all VMs first, because their finalizers need virt-controller.
func (k *KubeVirt) Stop(ctx context.Context) error {
	_, err := k.cp.Kubectl(ctx, k.manifests, "delete", "--ignore-not-found", "--timeout=2m", "--filename=-")
	return errors.Join(err, k.cp.box.Kill(VirtAPI), k.cp.box.Kill(VirtController))
}
