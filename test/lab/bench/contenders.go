// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab"
)

// Paths on a node.
const (
	confDir    = "/etc/cni/net.d/"
	pluginDir  = "/opt/cni/bin/"
	daemonDir  = "/lab/bin/"
	multusConf = confDir + "00-multus.conf"
	// With a conflist, thick Multus would not release the primary address, and so do less work on DEL.
	primaryConf = confDir + "10-primary.conf"
)

const bridgeConfig = `{"cniVersion":"1.0.0","name":"primary","type":"bridge","bridge":"cbr0","isGateway":true,` +
	`"ipam":{"type":"host-local","subnet":"10.244.0.0/16","routes":[{"dst":"0.0.0.0/0"}]}}`

// contender is one way to attach pods.
type contender struct {
	column  column
	conf    string // the CNI configuration that a runtime would choose
	install func(*node, context.Context) error
}

func contenders() []contender {
	return []contender{
		weftWith(weft, "{}"),
		weftWith(previous, "{}"),
		{thick, multusConf, (*node).installThick},
		{thin, multusConf, (*node).installThin},
		{alone, primaryConf, nil},
	}
}

// weftWith returns Weft with the given agent.yaml.
func weftWith(name column, config string) contender {
	return contender{name, lab.WeftConf, func(n *node, ctx context.Context) error { return n.installWeft(ctx, config) }}
}

// agentContainer reads the agent's container from the DaemonSet that the chart is built from.
func agentContainer() (*corev1.Container, error) {
	content, err := os.ReadFile("deploy/daemonset.yaml")
	if err != nil {
		return nil, err
	}
	var set appsv1.DaemonSet
	if err := yaml.Unmarshal(content, &set); err != nil {
		return nil, err
	}
	return &set.Spec.Template.Spec.Containers[0], nil
}

func (n *node) installWeft(ctx context.Context, config string) error {
	const agent, file = daemonDir + "weft-agent", "/lab/etc/agent.yaml"
	built := n.cluster.bench.weft
	if n.column == previous {
		built = n.cluster.bench.previous.Set
	}

	container, err := agentContainer()
	if err := errors.Join(err, n.write(file, config), n.mountAccount(ctx, "weft-agent"),
		n.copyBinary(built.Path("weft-agent"), agent), n.copyBinary(built.Path("weft-cni"), daemonDir+"weft-cni")); err != nil {
		return err
	}
	for _, variable := range container.Env {
		if variable.Value != "" {
			n.command = append(n.command, variable.Name+"="+variable.Value)
		}
	}
	n.command = append(n.command, agent, "--config="+file)
	_, err = n.Exec(ctx, agent, "install", "--config="+file)
	return err
}

func (n *node) installWeftWithIPAM(ctx context.Context) error {
	if err := n.cluster.applyIPAM(ctx); err != nil {
		return err
	}
	return n.installWeft(ctx, "ipam: {enabled: true}")
}

func (n *node) installThickWithWhereabouts(ctx context.Context) error {
	if err := n.installWhereabouts(ctx); err != nil {
		return err
	}
	return n.installThick(ctx)
}

// installThick uses the configuration from Multus' manifest, with the node's paths for the container's.
func (n *node) installThick(ctx context.Context) error {
	const daemon, file = daemonDir + "multus-daemon", "/lab/etc/daemon-config.json"
	shipped, err := n.Client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "multus-daemon-config", metav1.GetOptions{})
	if err != nil {
		return err
	}
	config := strings.NewReplacer("/hostroot", "/", "/host/", "/").Replace(shipped.Data["daemon-config.json"])
	n.command = []string{"MULTUS_NODE_NAME=" + n.Name, daemon, "--config=" + file}
	built := n.cluster.bench.multus
	return errors.Join(n.write(file, config), n.mountAccount(ctx, "multus"),
		n.copyBinary(built.Path("multus-daemon"), daemon), n.copyBinary(built.Path("multus-shim"), pluginDir+"multus-shim"))
}

// installThin writes the configuration that thin Multus' entry point generates by default.
func (n *node) installThin(ctx context.Context) error {
	const kubeconfig = confDir + "multus.d/multus.kubeconfig"
	config := fmt.Sprintf(`{"cniVersion":"1.0.0","name":"multus-cni-network","type":"multus","kubeconfig":%q,"delegates":[%s]}`,
		kubeconfig, bridgeConfig)
	return errors.Join(n.copyBinary(n.cluster.bench.multus.Path("multus"), pluginDir+"multus"),
		n.writeKubeconfig(ctx, kubeconfig, "multus"), n.write(multusConf, config))
}

// installWhereabouts installs the plugin with its own CRDs, RBAC rules and default settings.
func (n *node) installWhereabouts(ctx context.Context) error {
	const kubeconfig = confDir + "whereabouts.d/whereabouts.kubeconfig"
	source, err := n.cluster.bench.builder.MultusSource(ctx, whereaboutsModule)
	if err != nil {
		return err
	}
	crd := source + "/doc/crds/whereabouts.cni.cncf.io_"
	if err := n.cluster.apply(ctx, crd+"ippools.yaml", crd+"overlappingrangeipreservations.yaml", source+"/doc/crds/daemonset-install.yaml"); err != nil {
		return err
	}
	return errors.Join(n.copyBinary(n.cluster.bench.multus.Path("cmd"), pluginDir+"whereabouts"), // its main package is named cmd
		n.writeKubeconfig(ctx, kubeconfig, "whereabouts"),
		n.write(confDir+"whereabouts.d/whereabouts.conf", `{"datastore":"kubernetes","kubernetes":{"kubeconfig":"`+kubeconfig+`"}}`))
}
