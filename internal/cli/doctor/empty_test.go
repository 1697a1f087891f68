// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
	"github.com/weftnet/weft/internal/dra/device"
)

// printed returns a report's table, with single spaces between the columns.
func printed(t *testing.T, r *Report) string {
	t.Helper()
	var out strings.Builder
	require.NoError(t, r.WriteTable(&out))
	return strings.Join(strings.Fields(out.String()), " ")
}

func TestNothingEmptyOrUnseenIsOK(t *testing.T) {
	nad := func(config string) string {
		return fmt.Sprintf("{kind: NetworkAttachmentDefinition, metadata: {name: lan, namespace: default}, spec: {config: %q}}", config)
	}
	withIPAM := func(keys string) string {
		return nad(`{"cniVersion": "1.0.0", "type": "macvlan", "ipam": {"type": "weft-ipam", ` + keys + `}}`)
	}
	node := doctortest.ReadyNode
	agent := doctortest.AgentPod("", "", `"ipam": ["weft-ipam"]`)
	lan := nad(`{"cniVersion": "1.0.0", "type": "macvlan"}`)

	for name, c := range map[string]struct {
		objects      []string
		want, absent string
	}{
		"no NAD":            {[]string{node, agent}, "info networks the cluster has no", "ok networks"},
		"no valid NAD":      {[]string{node, agent, nad("{")}, "fault networks", "ok networks"},
		"a file on nodes":   {[]string{node, agent, nad("")}, "Not checked: the configuration of default/lan", "ok networks"},
		"no address":        {[]string{node, agent}, "info addresses no workload", "ok addresses"},
		"no annotated pod":  {[]string{node, agent, lan}, "info pods no pod has the annotation", "ok pods"},
		"an invalid range":  {[]string{node, agent, withIPAM(`"range": "x"`)}, "fault ipam", "ok ipam"},
		"no range":          {[]string{node, agent, withIPAM(`"addresses": [{"address": "192.0.2.1/24"}]`)}, "ok networks", "ok ipam"},
		"no node":           {[]string{lan}, "none that can run Weft", "ok plugins"},
		"unknown version":   {[]string{strings.Replace(node, "v1.34.1", `""`, 1)}, "info kubernetes unknown version", "ok kubernetes"},
		"CNI is turned off": {[]string{node, doctortest.AgentPod("", "", `"cniDisabled": true`)}, "info nodes cni.enabled is false", "warn nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			report, err := Cluster(t.Context(), doctortest.ServeObjects(t, c.objects...))
			require.NoError(t, err)

			assert.Contains(t, printed(t, report), c.want)
			assert.NotContains(t, printed(t, report), c.absent)
		})
	}
}

func TestEmptyDevicePools(t *testing.T) {
	const (
		own      = "networkdriver.cilium.io"
		ready    = `{type: Ready, status: "True"}`
		anywhere = "warn devices these pools have no device on any node: vfs"
		onNode   = "info devices the node publishes no device of pool vfs"
	)
	config := func(node, condition string) string {
		return fmt.Sprintf(`{kind: CiliumNetworkDriverNodeConfig, metadata: {name: %s}, status: {conditions: [%s]},
  spec: {deviceManagerConfigs: {sriov: {enabled: true}}, pools: [{name: vfs, filter: {}}]}}`, node, condition)
	}
	slice := func(driver, node, pool, devices string) string {
		return fmt.Sprintf("{kind: ResourceSlice, metadata: {name: s}, spec: {driver: %s, nodeName: %s, pool: {name: %s}, devices: [%s]}}", driver, node, pool, devices)
	}
	onN2 := strings.NewReplacer("n1", "n2", "name: agent", "name: agent2").Replace
	agent := doctortest.AgentPod("", "", "")
	base := []string{doctortest.ReadyNode, agent, onN2(doctortest.ReadyNode)}

	for name, c := range map[string]struct {
		objects               []string
		warns, emptyOnN1, off bool
	}{
		"has a device":          {objects: []string{config("n1", ready), slice(own, "n1", device.SlicePool("n1", "vfs"), "{name: a}")}},
		"published by Cilium":   {objects: []string{config("n1", ""), slice(own, "n1", "vfs", "{name: a}")}},
		"empty":                 {objects: []string{config("n1", ready), slice(own, "n1", device.SlicePool("n1", "vfs"), "")}, warns: true, emptyOnN1: true},
		"another driver's pool": {objects: []string{config("n1", ready), slice("gpu.example.com", "n1", "vfs", "{name: a}")}, warns: true, emptyOnN1: true, off: true},
		"the driver is off":     {objects: []string{config("n1", "")}, warns: true, emptyOnN1: true, off: true},
		"turned off later":      {objects: []string{config("n1", ready)}, warns: true, emptyOnN1: true, off: true},
		"a renamed driver":      {objects: []string{strings.Replace(config("n1", ready), "spec: {", "spec: {driverName: net.example, ", 1), slice("net.example", "n1", "vfs", "{name: a}")}},
		"only a stale slice has a device": {objects: []string{
			config("n1", ready), slice(own, "n1", "vfs, generation: 2", ""),
			strings.Replace(slice(own, "n1", "vfs, generation: 1", "{name: a}"), "name: s}", "name: stale}", 1),
		}, warns: true, emptyOnN1: true},
		"a CRD without status": {objects: []string{config("n1", ""), slice(own, "n1", device.SlicePool("n1", "vfs"), "")}, warns: true, emptyOnN1: true},
		"only n2 has the NIC":  {objects: []string{config("n1", ready), config("n2", ready), onN2(agent), slice(own, "n2", device.SlicePool("n2", "vfs"), "{name: a}")}, emptyOnN1: true},
		"n2 has no agent":      {objects: []string{config("n1", ready), config("n2", ready)}, emptyOnN1: true},
	} {
		t.Run(name, func(t *testing.T) {
			api := doctortest.ServeObjects(t, slices.Concat(base, c.objects)...)
			report, err := Cluster(t.Context(), api)
			require.NoError(t, err)
			ofCluster := printed(t, report)
			ofNode := printed(t, ExplainNode(t.Context(), "n1", nil, api))

			assert.Equal(t, c.warns, strings.Contains(ofCluster, anywhere), ofCluster)
			assert.Equal(t, c.off, strings.Contains(ofCluster, "networkDriver.enabled"), ofCluster)
			assert.Equal(t, c.emptyOnN1, strings.Contains(ofNode, onNode), ofNode)
		})
	}
}

func TestEmptyPoolRemedyCoversEveryPoolAndNode(t *testing.T) {
	const (
		filterOnly = "fix: check the pool's filter"
		lacksB     = "fix: there is no ResourceSlice for pool b on node n1, so check that the Helm value networkDriver.enabled"
	)
	config := func(node string) string {
		return fmt.Sprintf(`{kind: CiliumNetworkDriverNodeConfig, metadata: {name: %s},
  spec: {deviceManagerConfigs: {sriov: {enabled: true}}, pools: [{name: a, filter: {}}, {name: b, filter: {}}]}}`, node)
	}
	emptySlice := func(node, pool string) string {
		return fmt.Sprintf("{kind: ResourceSlice, metadata: {name: %s-%s}, spec: {driver: networkdriver.cilium.io, nodeName: %[1]s, pool: {name: %[1]s/%[2]s}}}", node, pool)
	}
	onN2 := strings.NewReplacer("n1", "n2", "name: agent", "name: agent2").Replace
	agent := doctortest.AgentPod("", "", "")
	base := []string{doctortest.ReadyNode, agent, config("n1"), onN2(doctortest.ReadyNode), onN2(agent), config("n2")}

	for name, c := range map[string]struct {
		slices          []string
		ofCluster, ofN1 string
	}{
		"both drivers run": {
			slices:    []string{emptySlice("n1", "a"), emptySlice("n1", "b"), emptySlice("n2", "a"), emptySlice("n2", "b")},
			ofCluster: filterOnly,
			ofN1:      filterOnly,
		},
		"the second node has no slice": {
			slices:    []string{emptySlice("n1", "a"), emptySlice("n1", "b")},
			ofCluster: "fix: there is no ResourceSlice for pool a on node n2, pool b on node n2, so check",
			ofN1:      filterOnly,
		},
		"the second pool has no slice": {
			slices:    []string{emptySlice("n1", "a"), emptySlice("n2", "a"), emptySlice("n2", "b")},
			ofCluster: lacksB,
			ofN1:      lacksB,
		},
		"a long list is shortened": {
			ofCluster: "for pool a on node n1, pool a on node n2, pool b on node n1 and 1 more, so check",
			ofN1:      "for pool a on node n1, pool b on node n1, so check",
		},
	} {
		t.Run(name, func(t *testing.T) {
			api := doctortest.ServeObjects(t, slices.Concat(base, c.slices)...)
			report, err := Cluster(t.Context(), api)
			require.NoError(t, err)

			assert.Contains(t, printed(t, report), c.ofCluster)
			assert.Contains(t, printed(t, ExplainNode(t.Context(), "n1", nil, api)), c.ofN1)
		})
	}
}
