// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package api_test

import (
	"context"
	"strings"
	"testing"

	"github.com/weftnet/weft/test/lab"
	"github.com/weftnet/weft/test/manual"
)

// platformObjects imitate the fields of Cilium's, Calico's and k3s' objects that the pages use.
const platformObjects = `---
{apiVersion: v1, kind: ConfigMap, metadata: {name: cilium-config, namespace: kube-system}, data: {cluster-pool-ipv4-cidr: 10.0.0.0/8}}
---
{apiVersion: crd.projectcalico.org/v1, kind: IPPool, metadata: {name: default-ipv4-ippool}, spec: {cidr: 192.168.0.0/16}}
---
{apiVersion: operator.tigera.io/v1, kind: Installation, metadata: {name: default},
 spec: {calicoNetwork: {bgp: Disabled, nodeAddressAutodetectionV4: {firstFound: true}}}}
---
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: calico-node, namespace: kube-system}, spec: {selector: {matchLabels: {a: b}},
 template: {metadata: {labels: {a: b}}, spec: {containers: [{name: calico-node, image: none}]}}}}
---
{apiVersion: v1, kind: Node, status: {addresses: [{type: InternalIP, address: 192.0.2.10}]}, metadata: {name: platform, annotations: {
 projectcalico.org/IPv4Address: 192.0.2.11/24, k3s.io/node-args: '["server","--cluster-cidr","10.52.0.0/16","--disable","traefik"]'}}}
`

// The kubectl and Helm commands of the platform pages run against a real API server. None of the products runs.
func TestPlatformPages(t *testing.T) {
	sh := lab.NewShell(t, "default")
	run := func(script string) string {
		out, err := sh.Run(context.WithoutCancel(t.Context()), script)
		noError(t, err)
		return out
	}
	create := func(manifest string) {
		input := " -f - <<'END'\n" + manifest + "END"
		t.Cleanup(func() { run("kubectl delete --ignore-not-found" + input) })
		run("kubectl create" + input)
	}
	create(lab.SchemalessCRD("ippools.crd.projectcalico.org", "IPPool", "v1", "Cluster") +
		lab.SchemalessCRD("installations.operator.tigera.io", "Installation", "v1", "Cluster"))
	run("kubectl wait crd --all --for=condition=Established")
	create(platformObjects)

	render := strings.NewReplacer("helm install", "helm template").Replace
	for _, c := range []struct{ script, want string }{
		{manual.Code(t, "platforms/cilium.md", "cilium-config"), "10.0.0.0/8"},
		{manual.Code(t, "platforms/calico.md", "ippools"), "192.168.0.0/16"},
		{manual.Code(t, "platforms/k3s.md", "cluster-cidr"), "10.52.0.0/16"},
		{manual.Code(t, "platforms/calico.md", "describe nodes"), "192.0.2.11/24\n  InternalIP:  192.0.2.10"},
		{
			manual.Code(t, "platforms/calico.md", "kubectl patch") + "kubectl get installation default -o jsonpath={.spec.calicoNetwork}",
			`{"bgp":"Disabled","nodeAddressAutodetectionV4":{"kubernetes":"NodeInternalIP"}}`,
		},
		{
			manual.Code(t, "platforms/calico.md", "set env") + "kubectl -n kube-system set env daemonset/calico-node --list",
			"IP_AUTODETECTION_METHOD=kubernetes-internal-ip",
		},
		{render(manual.Command(t, "platforms/k3s.md", "helm install")), "/var/lib/rancher/k3s/data/cni"},
		{render(manual.Command(t, "platforms/talos.md", "helm install")), "macvlan"},
		{render(manual.Command(t, "platforms/cilium.md", "helm install")), "macvlan"},
	} {
		if got := run(c.script); !strings.Contains(got, c.want) {
			t.Errorf("%s\nwant %q in:\n%s", c.script, c.want, got)
		}
	}
}
