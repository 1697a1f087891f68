// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lint_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weftnet/weft/internal/cli/input"
	"github.com/weftnet/weft/internal/cli/lint"
)

// lintText lints one file and returns the printed findings.
func lintText(t *testing.T, name, text string) []string {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	w, err := lint.Load(t.Context(), input.Options{Paths: []string{path}}, "")
	if err != nil {
		t.Fatal(err)
	}
	r := w.Lint(t.Context())
	var all []string
	for _, f := range append(r.Faults, r.Warnings...) {
		all = append(all, strings.TrimPrefix(f.String(), dir+"/"))
	}
	return all
}

func TestLintNodeConfig(t *testing.T) {
	got := lintText(t, "n.yaml", `# a comment
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverNodeConfig
metadata:
  name: Node_1
spec:
  driverName: Net_Driver
  publishInterval: 10
  draRegistrationTimeout: "5"
  deviceManagerConfigs:
    sriov:
      enabled: "yes"
      ifaces:
        - ifName: ens1f0
          vfCount: -4
        - vfCount: 1
    dummy: {enabled: true, count: 5000}
    macvlan:
      enabled: true
  pools:
    - name: Fast_Net
    - nonsense
    - name: b
      filter:
        ifNames: [dummy0, on]
        vendorIDs:
          - 0x15b3
          - "0x15B3"
    - name: b
      filter: {ifNames: [x, dummy0], deviceManagers: [sriov]}
      name: c
`)

	subdomain := "must be a lower-case DNS subdomain: dot-separated labels of a-z, 0-9 and hyphens that start and end with a letter or digit"
	object := "CiliumNetworkDriverNodeConfig Node_1: "
	want := []string{
		"n.yaml:5: fault: " + object + `metadata.name: Invalid value: "Node_1": a lowercase RFC 1123 subdomain must consist of`,
		"n.yaml:7: fault: " + object + `spec.driverName: Invalid value: "Net_Driver": ` + subdomain,
		"n.yaml:9: fault: " + object + "spec.draRegistrationTimeout: is a string, must be a whole number",
		"n.yaml:12: fault: " + object + "spec.deviceManagerConfigs.sriov.enabled: is a string, must be true or false",
		"n.yaml:15: fault: " + object + "spec.deviceManagerConfigs.sriov.ifaces[0].vfCount: Invalid value: -4: must be 0 to 65535",
		"n.yaml:16: fault: " + object + `spec.deviceManagerConfigs.sriov.ifaces[1].ifName: Invalid value: "": must not be empty`,
		"n.yaml:17: fault: " + object + "spec.deviceManagerConfigs.dummy.count: Invalid value: 5000: must be 0 to 4096",
		"n.yaml:21: fault: " + object + `spec.pools[0].name: Invalid value: "Fast_Net": ` + subdomain,
		"n.yaml:22: fault: " + object + "spec.pools[1]: is a string, must be an object",
		"n.yaml:25: fault: " + object + `spec.pools[2].filter.ifNames[1]: is true or false, must be a string: write "on"`,
		"n.yaml:27: fault: " + object + `spec.pools[2].filter.vendorIDs[0]: is a whole number, must be a string: write "0x15b3"`,
		"n.yaml:28: fault: " + object + `spec.pools[2].filter.vendorIDs[1]: Invalid value: "0x15B3": must be 0x and four hexadecimal digits in lower case, such as 0x15b3`,
		"n.yaml:29: fault: " + object + `spec.pools[3].name: Duplicate value: "b"`,
		"n.yaml:30: fault: " + object + `spec.pools[3].filter.ifNames[1]: Invalid value: "dummy0": already listed in pools[2] ("b"); a device can be in only one pool`,
		"n.yaml:31: fault: " + object + "spec.pools[3].name: is defined twice",
		"n.yaml:8: warning: " + object + "spec.publishInterval: is an unknown field and has no effect",
		"n.yaml:18: warning: " + object + "spec.deviceManagerConfigs.macvlan: is an unknown field and has no effect",
		"n.yaml:21: warning: " + object + "spec.pools[0]: has no filter, so it is empty and not published; use filter: {} to select all devices",
		"n.yaml:30: warning: " + object + `spec.pools[3].filter.deviceManagers[0]: "sriov" matches no device; the device managers are sr-iov, host-nic, rdma and dummy`,
	}
	compareFindings(t, want, got)
}

// compareFindings compares by prefix, because some texts come from Kubernetes.
func compareFindings(t *testing.T, want, got []string) {
	t.Helper()
	for i := range min(len(want), len(got)) {
		if strings.HasPrefix(got[i], want[i]) {
			got[i] = want[i]
		}
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("findings (-want +got):\n%s", d)
	}
}

func TestLintClusterConfig(t *testing.T) {
	got := lintText(t, "c.json", `{"apiVersion": "v1", "kind": "List", "items": [
{"apiVersion": "cilium.io/v2alpha1", "kind": "CiliumNetworkDriverClusterConfig", "metadata": {"name": "a"},
 "spec": {"nodeSelector": {"matchLabels": {"a": 1},
   "matchExpressions": [{"key": "a", "operator": "Foo"}]},
  "spec": {"pools": [{"name": "x", "filter": null}, {"name": "y", "filter": {}}]}}},
{"apiVersion": "cilium.io/v2alpha1", "kind": "CiliumNetworkDriverClusterConfig", "metadata": {"name": "b"},
 "spec": {}},
{"apiVersion": "cilium.io/v2alpha1", "kind": "CiliumNetworkDriverClusterConfig", "metadata": {"name": "c"}}
]}`)
	compareFindings(t, []string{
		`c.json:3: fault: CiliumNetworkDriverClusterConfig a: spec.nodeSelector.matchLabels.a: is a whole number, must be a string: write "1"`,
		`c.json:4: fault: CiliumNetworkDriverClusterConfig a: spec.nodeSelector.matchExpressions[0].operator: Invalid value: "Foo": must be In, NotIn, Exists or DoesNotExist`,
		`c.json:7: fault: CiliumNetworkDriverClusterConfig b: spec.spec: Required value: the configuration for the selected nodes`,
		`c.json:8: fault: CiliumNetworkDriverClusterConfig c: spec: is missing`,
		`c.json:5: warning: CiliumNetworkDriverClusterConfig a: spec.spec.pools[0]: has no filter, so it is empty and not published; use filter: {} to select all devices`,
		`c.json:5: warning: CiliumNetworkDriverClusterConfig a: spec.spec.pools[1]: is empty, because no device manager is enabled`,
	}, got)
}

func TestLintParameters(t *testing.T) {
	got := lintText(t, "claims.yaml", `
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: sriov-claim}
spec:
  spec:
    devices:
      requests: [{name: net, exactly: {deviceClassName: c}}]
      config:
      - requests: [net]
        opaque:
          driver: networkdriver.cilium.io
          parameters:
            vlan: 4095
            vlann: 1
            podIfName: eth0
            podIfName: x
      - opaque: {driver: gpu.example.com, parameters: {vlan: x}}
      - opaque: {driver: other.example.com, parameters: {vlan: x}}
---
apiVersion: resource.k8s.io/v1beta1
kind: ResourceClaim
metadata: {name: c, namespace: ns}
spec: {devices: {config: [{opaque: {driver: networkdriver.cilium.io, parameters: []}}, {opaque: {driver: networkdriver.cilium.io}}]}}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: k}
spec:
  config:
  - opaque: {driver: networkdriver.cilium.io, parameters: {vlan: 1001, podIfName: sriov0}}
---
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverNodeConfig
metadata: {name: n1}
spec: {driverName: other.example.com}
`)

	template := "ResourceClaimTemplate default/sriov-claim: spec.spec.devices.config"
	claim := "ResourceClaim ns/c: spec.devices.config"
	compareFindings(t, []string{
		"claims.yaml:14: fault: " + template + "[0].opaque.parameters.vlan: 4095 is out of range; use 1 to 4094, or 0 to leave the VLAN unchanged",
		"claims.yaml:15: fault: " + template + "[0].opaque.parameters.vlann: unknown parameter",
		"claims.yaml:17: fault: " + template + `[0].opaque.parameters.podIfName: "eth0" already exists in every pod`,
		"claims.yaml:17: fault: " + template + "[0].opaque.parameters.podIfName: duplicate key",
		"claims.yaml:19: fault: " + template + `[2].opaque.parameters.vlan: "x" must be an integer`,
		"claims.yaml:24: fault: " + claim + "[0].opaque.parameters: must be a JSON object",
		"claims.yaml:24: fault: " + claim + "[1].opaque.parameters: is missing",
	}, got)
}

// Entries that are valid by themselves are also checked as Prepare merges them.
func TestLintMergedParameters(t *testing.T) {
	got := lintText(t, "claims.yaml", `
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: c}
spec:
  devices:
    requests:
    - {name: plain, exactly: {deviceClassName: dpdk}}
    - {name: cancelled, exactly: {deviceClassName: dpdk}}
    - {name: small, exactly: {deviceClassName: link}}
    - {name: either, firstAvailable: [{name: a, deviceClassName: link}, {name: b, deviceClassName: dpdk}]}
    config:
    - opaque: {driver: networkdriver.cilium.io, parameters: {mtu: 1000}}
    - {requests: [cancelled], opaque: {driver: networkdriver.cilium.io, parameters: {mtu: 0}}}
    - {requests: [small], opaque: {driver: networkdriver.cilium.io, parameters: {ipv6Addr: "2001:db8::1/64"}}}
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: dpdk}
spec: {config: [{opaque: {driver: networkdriver.cilium.io, parameters: {driver: vfio-pci}}}]}
`)
	const request, vfio = ": fault: ResourceClaim default/c: spec.devices.requests", "mtu: cannot be used with driver vfio-pci, which has no network interface"
	compareFindings(t, []string{
		"claims.yaml:8" + request + "[0]: the config entries for request plain conflict: " + vfio,
		"claims.yaml:10" + request + "[2]: the config entries for request small conflict: mtu: must be at least 1280 with an IPv6 address, route or sysctl",
		"claims.yaml:11" + request + "[3]: the config entries for request either/b conflict: " + vfio,
	}, got)
}

func TestLintMergesParametersPerDriver(t *testing.T) {
	compareFindings(t, nil, lintText(t, "claims.yaml", `
apiVersion: cilium.io/v2alpha1
kind: CiliumNetworkDriverNodeConfig
metadata: {name: n1}
spec: {driverName: dpdk.example.com}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaim
metadata: {name: c}
spec:
  devices:
    requests: [{name: nic, exactly: {deviceClassName: any}}]
    config:
    - opaque: {driver: networkdriver.cilium.io, parameters: {mtu: 1000}}
    - opaque: {driver: dpdk.example.com, parameters: {driver: vfio-pci}}
`))
}

// Valid and unrelated objects produce no findings.
func TestLintDriverQuiet(t *testing.T) {
	for _, text := range []string{
		"apiVersion: cilium.io/v2alpha1\nkind: CiliumNetworkDriverNodeConfig\nmetadata: {name: worker-node-1}\nspec:\n  deviceManagerConfigs: {dummy: {enabled: yes}, sriov: {enabled: true, ifaces: [{ifName: ens1f0, vfCount: 4}]}}\n  pools:\n  - name: sriov-pool\n    filter: {deviceManagers: [sr-iov], pfNames: [ens1f0]}\n",
		"apiVersion: cilium.io/v2alpha1\nkind: CiliumNetworkDriverClusterConfig\nmetadata: {name: w}\nspec: {nodeSelector: {matchLabels: {node-role: sriov-worker}}, spec: {}}\n",
		"apiVersion: cilium.io/v1\nkind: CiliumNetworkDriverNodeConfig\nmetadata: {name: X}\n",
		"apiVersion: resource.k8s.io/v1\nkind: ResourceClaim\nmetadata: {name: c}\nspec: {devices: {config: 7}}\n",
		"apiVersion: cilium.io/v2alpha1\nkind: CiliumNetworkDriverNodeConfig\nmetadata: {name: n}\nspec: &a {pools: [], driverName: null}\n",
	} {
		if got := lintText(t, "f.yaml", text); len(got) > 0 {
			t.Errorf("%s\ngot the findings %q, want none", text, got)
		}
	}
}

func FuzzLintDriver(f *testing.F) {
	f.Add([]byte("apiVersion: cilium.io/v2alpha1\nkind: CiliumNetworkDriverNodeConfig\nmetadata: {name: n}\nspec: &a {pools: [*a, {filter: *a}]}\n"))
	f.Add([]byte("apiVersion: v1\nkind: List\nitems: &a [{kind: List, items: *a}]\n"))
	f.Add([]byte("apiVersion: resource.k8s.io/v1\nkind: DeviceClass\nspec: {config: [{opaque: {driver: networkdriver.cilium.io, parameters: {vlan: .nan, ? [a] : b}}}]}\n"))
	f.Add([]byte("apiVersion: cilium.io/v2alpha1\nkind: CiliumNetworkDriverClusterConfig\nspec: {spec: {draRegistrationTimeout: 99999999999999999999, pools: {}}, nodeSelector: []}\n---\n---\n{"))
	f.Fuzz(func(t *testing.T, data []byte) {
		path := filepath.Join(t.TempDir(), "f.yaml")
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		w, err := lint.Load(t.Context(), input.Options{Paths: []string{path}}, "")
		if err != nil {
			return
		}
		for _, finding := range w.Lint(t.Context()).Faults {
			if finding.Source != nil && finding.Source.Line > len(regexp.MustCompile("[\r\n\u0085\u2028\u2029]").FindAll(data, -1))+2 {
				t.Errorf("%+v is beyond the file", finding)
			}
		}
	})
}

func TestLintIPAMNetwork(t *testing.T) {
	const manifests = `{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: c, namespace: own},
 spec: {devices: {config: [{opaque: {driver: networkdriver.cilium.io, parameters: {ipamNetwork: %s}}}]}}}
---
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: good},
 spec: {config: '{"cniVersion":"1.0.0","type":"macvlan","ipam":{"type":"weft-ipam","range":"192.0.2.0/24"}}'}}
---
{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: plain, namespace: own},
 spec: {config: '{"cniVersion":"1.0.0","type":"macvlan"}'}}
`
	const conf = `{"cniVersion":"1.0.0","name":"weft","type":"weft-cni","namespaceIsolation":true,"delegates":[{"cniVersion":"1.0.0","name":"a","type":"bridge"}]}`

	for ref, want := range map[string]string{
		"default/good": "", "good": "own/good is not in the input", "plain": "ipam.type weft-ipam",
		"other/good": "namespaceIsolation forbids", "a/b/c": "must be the name or namespace/name",
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{"c.yaml": "---\n" + fmt.Sprintf(manifests, ref), "weft.conf": conf} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		w, err := lint.Load(t.Context(), input.Options{Paths: []string{dir}}, "")
		if err != nil {
			t.Fatal(err)
		}
		r := w.Lint(t.Context())

		got := ""
		for _, f := range append(r.Faults, r.Warnings...) {
			if strings.HasSuffix(f.Field, ".ipamNetwork") {
				got = f.Text
			}
		}
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", ref, got, want)
		}
	}
}
