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
	"strings"
	"testing"

	"github.com/containernetworking/cni/libcni"
	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/lab/build"
)

const primaryNetwork = `{"cniVersion":"1.0.0","name":"pods","plugins":[
	{"type":"bridge","bridge":"cbr0","isDefaultGateway":true,"mtu":1450,
	 "ipam":{"type":"host-local","ranges":[[{"subnet":"10.244.1.0/24"}],[{"subnet":"fd00:244:1::/64"}]]}},
	{"type":"portmap","backend":"nftables","capabilities":{"portMappings":true}}]}`

// nodeLinks are the NICs that the networks use besides data. The node has its own addresses on lan.
const nodeLinks = `
	for link in lan jumbo nic0 nic1 nic2 uplink flaky doomed; do
		ip link add $link up mtu $([ $link = jumbo ] && echo 9000 || echo 1500) type veth peer name $link-switch
		ip link set $link-switch up
	done
	ip address add 192.0.2.10/24 dev lan; ip address add 2001:db8::10/64 dev lan nodad
	ip link add br-wired up address 02:00:00:00:00:01 type bridge; ip link set uplink master br-wired`

// node is a bare node with Multus or Weft, on which the test makes the runtime's calls.
type node struct {
	*lab.BareNode
	role      string
	network   *libcni.NetworkConfigList // the one that a runtime would call
	sandboxes map[string]lab.Sandbox    // by workload
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func startNode(t *testing.T, role string, o lab.BareOptions) *node {
	t.Helper()
	bare, err := lab.Cluster(t).StartBareNode(t.Context(), o)
	must(t, err)
	n := &node{BareNode: bare, role: role, sandboxes: map[string]lab.Sandbox{}}
	_, err = n.Exec(t.Context(), "sh", "-ec", nodeLinks)
	must(t, err, n.LinkToAPI(t.Context()), n.write(lab.PrimaryConf, primaryNetwork))
	return n
}

func (n *node) write(file, content string) error {
	return errors.Join(os.MkdirAll(n.Path(path.Dir(file)), 0o755), os.WriteFile(n.Path(file), []byte(content), 0o600))
}

func (n *node) awaitNetwork(t *testing.T, file string) {
	t.Helper()
	eventually.NoError(t, file+" on "+n.role, func() (err error) {
		n.network, err = n.Network(file)
		return err
	})
}

// startWeft runs the agent as the chart does by default, except for the off switches of the rows.
func startWeft(t *testing.T, role string, rows []row) *node {
	t.Helper()
	off := []string{"hotPlug: false"}
	for _, r := range rows {
		if r.hasSwitch() {
			off = append(off, r.offKey+": false")
		}
	}
	n := startNode(t, role, lab.BareOptions{})
	must(t, n.InstallAgent(t.Context(), "cni: {"+strings.Join(off, ", ")+"}", "policy.yaml"))
	must(t, n.StartAgent(t.Context()))
	n.awaitNetwork(t, lab.WeftConf)
	return n
}

// startMultus runs the daemon with the RBAC rules and the configuration of its manifest.
func startMultus(t *testing.T) *node {
	t.Helper()
	const daemon, config, account = "/lab/bin/multus-daemon", "/lab/etc/multus.json", "/run/secrets/kubernetes.io/serviceaccount/"
	ctx, cp := t.Context(), lab.Cluster(t)
	builder := build.Builder{Root: cp.Root(), Progress: os.Stderr}
	built, errBuild := builder.ThickMultus(ctx)
	source, errSource := builder.MultusSource(ctx, "gopkg.in/k8snetworkplumbingwg/multus-cni.v4")
	server, errURL := url.Parse(cp.InsideURL())
	must(t, errBuild, errSource, errURL)
	_, err := cp.Kubectl(ctx, "", "apply", "--server-side", "--validate=false", "--filename="+filepath.Join(source, "deployments/multus-daemonset-thick.yml"))
	must(t, err)

	n := startNode(t, "multus", lab.BareOptions{Copy: map[string]string{
		daemon: built.Path("multus-daemon"), "/opt/cni/bin/multus-shim": built.Path("multus-shim"),
	}})
	core := n.Client.CoreV1()
	shipped, errConfig := core.ConfigMaps(metav1.NamespaceSystem).Get(ctx, "multus-daemon-config", metav1.GetOptions{})
	token, errToken := core.ServiceAccounts(metav1.NamespaceSystem).CreateToken(ctx, "multus", &authenticationv1.TokenRequest{}, metav1.CreateOptions{})
	must(t, errConfig, errToken)
	must(t, n.write(account+"token", token.Status.Token), n.write(account+"ca.crt", string(cp.Config().CAData)),
		n.write(config, strings.NewReplacer("/hostroot", "/", "/host/", "/").Replace(shipped.Data["daemon-config.json"])))
	must(t, n.StartDaemon("multus", "/usr/bin/env", "MULTUS_NODE_NAME="+n.Name,
		"KUBERNETES_SERVICE_HOST="+server.Hostname(), "KUBERNETES_SERVICE_PORT="+server.Port(), daemon, "--config="+config))
	n.awaitNetwork(t, "/etc/cni/net.d/00-multus.conf")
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
	pod, err := n.CreatePod(ctx, metav1.NamespaceDefault, w.name+"-"+n.role, w.networks)
	if err != nil {
		return err
	}
	if n.sandboxes[w.name], err = n.NewSandbox(ctx, pod); err != nil {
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
		_, err = n.Exec(ctx, "sh", "-ec", w.onNode)
	}
	return err
}

func (n *node) detach(ctx context.Context, w workload) error {
	return n.CNI(nil).DelNetworkList(ctx, n.network, n.sandboxes[w.name].Runtime())
}

// inPod runs a script in the pod's network namespace. $inner is a name for a further namespace.
func (n *node) inPod(ctx context.Context, w workload, script string) (string, error) {
	return n.Exec(ctx, "inner="+w.name, "nsenter", "--net="+n.sandboxes[w.name].NetNS, "sh", "-ec", script)
}
