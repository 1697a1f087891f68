// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package parity_test

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containernetworking/cni/libcni"
	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/build"
)

const (
	agentPolicy  = "policy.yaml" // in deploy/
	multusDaemon = "multus-daemon"
	multusShim   = "multus-shim"
)

// node is a bare node with Multus or Weft, on which the test makes the runtime's calls.
type node struct {
	*lab.BareNode
	role      string
	primary   primary
	network   *libcni.NetworkConfigList // the one that a runtime would call
	sandboxes map[string]lab.Sandbox    // by workload
	ports     atomic.Uint32             // how many the test's servers have used
}

func must(tb testing.TB, errs ...error) {
	tb.Helper()
	if err := errors.Join(errs...); err != nil {
		tb.Fatal(err)
	}
}

func startNode(tb testing.TB, role string, p primary, o lab.BareOptions) *node {
	tb.Helper()
	bare, err := lab.Cluster(tb).StartBareNode(tb.Context(), o)
	must(tb, err)
	n := &node{BareNode: bare, role: role, primary: p, sandboxes: map[string]lab.Sandbox{}}
	must(tb, n.surround(tb.Context()))
	return n
}

func (n *node) write(file, content string) error {
	return errors.Join(os.MkdirAll(n.Path(path.Dir(file)), 0o755), os.WriteFile(n.Path(file), []byte(content), 0o600))
}

func (n *node) awaitNetwork(tb testing.TB, file string) {
	tb.Helper()
	eventually.NoError(tb, file+" on "+n.role, func() (err error) {
		n.network, err = n.Network(file)
		return err
	})
}

// startWeft runs the agent as the chart does by default, except for the off switches of the rows.
func startWeft(tb testing.TB, role string, p primary, rows []row) *node {
	tb.Helper()
	off := []string{"hotPlug: false"}
	for _, r := range rows {
		if setting := r.offKey + ": false"; r.hasSwitch() && !slices.Contains(off, setting) {
			off = append(off, setting)
		}
	}
	n := startNode(tb, role, p, lab.BareOptions{})
	must(tb, n.InstallAgent(tb.Context(), "cni: {"+strings.Join(off, ", ")+"}", agentPolicy))
	must(tb, n.StartAgent(tb.Context()))
	n.awaitNetwork(tb, lab.WeftConf)
	return n
}

// prepareMultus builds Multus and applies its manifest.
func prepareMultus(tb testing.TB) build.Set {
	tb.Helper()
	ctx := tb.Context()
	cp := lab.Cluster(tb)
	builder := build.Builder{Root: cp.Root(), Progress: os.Stderr}
	built, errBuild := builder.ThickMultus(ctx)
	source, errSource := builder.MultusSource(ctx, "gopkg.in/k8snetworkplumbingwg/multus-cni.v4")
	must(tb, errBuild, errSource)
	_, err := cp.Kubectl(ctx, "", "apply", "--server-side", "--validate=false", "--filename="+filepath.Join(source, "deployments/multus-daemonset-thick.yml"))
	must(tb, err)
	return built
}

// startMultus runs the daemon with the RBAC rules and the configuration of its manifest.
func startMultus(tb testing.TB, p primary, built build.Set) *node {
	tb.Helper()
	const daemon, config, account = "/lab/bin/" + multusDaemon, "/lab/etc/multus.json", "/run/secrets/kubernetes.io/serviceaccount/"
	ctx := tb.Context()
	cp := lab.Cluster(tb)
	server, err := url.Parse(cp.InsideURL())
	must(tb, err)
	n := startNode(tb, "multus", p, lab.BareOptions{Copy: map[string]string{
		daemon: built.Path(multusDaemon), "/opt/cni/bin/" + multusShim: built.Path(multusShim),
	}})
	core := n.Client.CoreV1()
	shipped, errConfig := core.ConfigMaps(metav1.NamespaceSystem).Get(ctx, "multus-daemon-config", metav1.GetOptions{})
	token, errToken := core.ServiceAccounts(metav1.NamespaceSystem).CreateToken(ctx, "multus", &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	must(tb, errConfig, errToken)
	must(tb, n.write(account+"token", token.Status.Token), n.write(account+"ca.crt", string(cp.Config().CAData)),
		n.write(config, strings.NewReplacer("/hostroot", "/", "/host/", "/").Replace(shipped.Data["daemon-config.json"])))
	must(tb, n.StartDaemon("multus", "/usr/bin/env", "MULTUS_NODE_NAME="+n.Name,
		"KUBERNETES_SERVICE_HOST="+server.Hostname(), "KUBERNETES_SERVICE_PORT="+server.Port(), daemon, "--config="+config))
	n.awaitNetwork(tb, "/etc/cni/net.d/00-multus.conf")
	return n
}

// probe returns an error unless the kernel can create links of the kind.
func (n *node) probe(ctx context.Context, kind string) error {
	if kind == "" {
		return nil
	}
	details := map[string]string{"vlan": "link base type vlan id 1", "ipvlan": "link base type ipvlan", "vrf": "type vrf table 1"}
	_, err := n.Exec(ctx, "unshare", "--net", "sh", "-ec", "ip link add base type veth; ip link add probe "+cmp.Or(details[kind], "type "+kind))
	return err
}

func (n *node) attach(ctx context.Context, w workload) error {
	if w.neighbour != "" { // the kernel never expires an extern_learn entry
		if _, err := n.Exec(ctx, "sh", "-ec", "ip neighbour add "+w.neighbour+" lladdr "+previousMAC+" nud stale extern_learn"); err != nil {
			return err
		}
	}
	pod, err := n.CreatePod(ctx, metav1.NamespaceDefault, w.name+"-"+n.Name, w.networks)
	if err != nil {
		return err
	}
	if n.sandboxes[w.name], err = n.NewSandbox(ctx, pod); err != nil {
		return err
	}
	// A runtime does this too. TCP learns through lo that a reply is too large for eth0.
	if _, err := n.inPod(ctx, w, "ip link set lo up"); err != nil {
		return err
	}
	_, err = n.CNI(nil).AddNetworkList(ctx, n.network, n.sandboxes[w.name].Runtime())
	return err
}

// work makes the workload's changes to the pod and the node.
func (n *node) work(ctx context.Context, w workload) (err error) {
	if w.script != "" {
		_, err = n.inPod(ctx, w, w.script)
	}
	if err == nil && w.onNode != "" {
		_, err = n.Exec(ctx, append(n.variables(w), "sh", "-ec", w.onNode)...)
	}
	return err
}

// forgetPathMTUs removes what a pod has learned from earlier connections. For IPv6, a path MTU counts as a host
// route, which wg-quick's rules prefer to the tunnel, and the kernel may drop it earlier in one pod than in another.
//
// Call it before work: the kernel cannot delete an entry once a more specific route covers its destination.
func (n *node) forgetPathMTUs(ctx context.Context, w workload) error {
	_, err := n.inPod(ctx, w, "ip -6 route flush cache")
	return err
}

func (n *node) detach(ctx context.Context, w workload) error {
	return n.CNI(nil).DelNetworkList(ctx, n.network, n.sandboxes[w.name].Runtime())
}

// inPod runs a script in the pod's network namespace.
func (n *node) inPod(ctx context.Context, w workload, script string) (string, error) {
	return n.Exec(ctx, append(n.variables(w), "nsenter", "--net="+n.sandboxes[w.name].NetNS, "sh", "-ec", script)...)
}

// variables returns the environment of a workload's scripts. $inner is a name for a further namespace, $gateway is
// that of the primary network, and $pod is the path of the pod's namespace.
func (n *node) variables(w workload) []string {
	return []string{"inner=" + w.name, "gateway=" + n.primary.gateway, "pod=" + n.sandboxes[w.name].NetNS}
}
