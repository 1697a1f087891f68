// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/containernetworking/cni/libcni"
	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/weftnet/weft/test/lab"
)

// node is a lab node with one contender. It has its own root directory, so the standard paths that the
// contenders use never reach the host's files or sockets.
type node struct {
	*lab.BareNode
	contender
	cluster *cluster
	server  *url.URL // of the API server

	command []string // the daemon's environment and arguments; nil without a daemon
	daemon  *os.Process
	exited  <-chan struct{}
	network *libcni.NetworkConfigList // the one that a runtime would call

	namespaces []string // reused by successive pods
	serial     int      // number of pods created
	attached   int      // number of pods that runs for a rate have left attached
	audited    int      // offset in the audit log
	retries    atomic.Int64

	mu       sync.Mutex
	calls    usage // of all CNI calls
	errCalls error // from measuring them
}

// startNodes starts one node for each contender.
func (c *cluster) startNodes(ctx context.Context, contenders ...contender) (nodes []*node, err error) {
	for _, who := range contenders {
		n := &node{contender: who, cluster: c}
		if err := n.setUp(ctx); err != nil {
			return nil, fmt.Errorf("set up %s: %w", who.column, err)
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

func (n *node) setUp(ctx context.Context) error {
	if err := n.boot(ctx); err != nil {
		return err
	}
	if err := errors.Join(n.write(primaryConf, bridgeConfig), os.Remove(n.Path(lab.PrimaryConf))); err != nil {
		return err
	}
	if n.install != nil {
		if err := n.install(n, ctx); err != nil {
			return err
		}
	}
	return n.start(ctx)
}

func (n *node) boot(ctx context.Context) (err error) {
	if n.server, err = url.Parse(n.cluster.InsideURL()); err != nil {
		return err
	}
	if n.cluster.kubelets {
		n.BareNode = &lab.BareNode{Client: n.cluster.client} // for access to the node's files and ports
		n.Node, err = n.cluster.StartNode(ctx)
		return err
	}
	bind := map[string]string{} // on a disk, Weft's journal pays for fsync
	for _, dir := range []string{"/var/lib/weft", "/var/lib/cni"} {
		if bind[dir], err = os.MkdirTemp(n.cluster.dir, ""); err != nil {
			return err
		}
	}
	if n.BareNode, err = n.cluster.StartBareNode(ctx, lab.BareOptions{Bind: bind}); err != nil {
		return err
	}
	return n.LinkToAPI(ctx)
}

// start starts the daemon, if there is one, and waits until the node can attach pods.
func (n *node) start(ctx context.Context) error {
	if n.command != nil {
		log, err := os.Create(filepath.Join(n.Logs, "daemon.log"))
		if err != nil {
			return err
		}
		defer log.Close()
		service := []string{"KUBERNETES_SERVICE_HOST=" + n.server.Hostname(), "KUBERNETES_SERVICE_PORT=" + n.server.Port()}
		cmd := n.Command(ctx, slices.Concat(service, n.command)...)
		cmd.Stdout, cmd.Stderr = log, log
		if err := n.StartCommand(cmd); err != nil {
			return err
		}
		running, cancel := context.WithCancel(ctx)
		n.daemon = cmd.Process
		n.exited = running.Done()
		ctx = running
		go func() {
			cmd.Wait()
			cancel()
		}()
	}
	return await(ctx, "the start (see "+n.Name+"/daemon.log)", func() (err error) {
		if n.network, err = n.Network(n.conf); err == nil && n.conf == lab.WeftConf {
			_, err = n.Get(ctx, "/readyz")
		}
		return err
	})
}

// stop kills the daemon and removes the CNI configuration that it published.
func (n *node) stop() error {
	if err := n.daemon.Kill(); err != nil {
		return err
	}
	<-n.exited
	return os.Remove(n.Path(n.conf))
}

func (n *node) write(file, content string) error {
	if err := os.MkdirAll(filepath.Dir(n.Path(file)), 0o755); err != nil {
		return err
	}
	return os.WriteFile(n.Path(file), []byte(content), 0o600)
}

func (n *node) copyBinary(from, to string) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(n.Path(to), content, 0o755)
}

// token returns a service account's token that names the node, as a pod's token does.
func (n *node) token(ctx context.Context, account string) (string, error) {
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		BoundObjectRef: &authenticationv1.BoundObjectReference{APIVersion: "v1", Kind: "Node", Name: n.Name},
	}}
	answer, err := n.Client.CoreV1().ServiceAccounts(metav1.NamespaceSystem).CreateToken(ctx, account, request, metav1.CreateOptions{})
	if err != nil {
		return "", err
	}
	return answer.Status.Token, nil
}

// mountAccount gives the daemon the credentials that it would have in a pod.
func (n *node) mountAccount(ctx context.Context, account string) error {
	const dir = "/run/secrets/kubernetes.io/serviceaccount/"
	token, err := n.token(ctx, account)
	if err != nil {
		return err
	}
	return errors.Join(n.write(dir+"token", token), n.write(dir+"ca.crt", string(n.cluster.Config().CAData)))
}

func (n *node) writeKubeconfig(ctx context.Context, file, account string) error {
	token, err := n.token(ctx, account)
	if err != nil {
		return err
	}
	return clientcmd.WriteToFile(api.Config{
		Clusters:       map[string]*api.Cluster{"lab": {Server: n.server.String(), CertificateAuthorityData: n.cluster.Config().CAData}},
		AuthInfos:      map[string]*api.AuthInfo{"lab": {Token: token}},
		Contexts:       map[string]*api.Context{"lab": {Cluster: "lab", AuthInfo: "lab", Namespace: metav1.NamespaceSystem}},
		CurrentContext: "lab",
	}, n.Path(file))
}
