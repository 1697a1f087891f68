// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/cli/doctor"
	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/kube/rest"
)

func lanNAD(keys, annotations string) string {
	return fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: lan, namespace: default, annotations: {%s}},
  spec: {config: '{"cniVersion":"1.0.0",%s}'}}`, annotations, keys)
}

// runningPod requests 10.2.0.50, and has an entry in its network-status with these keys.
func runningPod(status string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, spec: {nodeName: n1}, status: {phase: Running}, metadata: {name: web, namespace: default, annotations: {
  k8s.v1.cni.cncf.io/networks: '[{"name":"lan","ips":["10.2.0.50/24"]}]',
  k8s.v1.cni.cncf.io/network-status: '[{"name":"default/lan","interface":"net1",%s}]'}}}`, status)
}

func faultsOf(report *doctor.Report) string {
	var faults []string
	for _, c := range report.Checks {
		if c.Result == doctor.ResultFault {
			faults = append(faults, c.Text)
		}
	}
	return strings.Join(faults, "\n")
}

func TestMigrationNamesThePodsThatWeftWouldRefuse(t *testing.T) {
	const (
		ignoredVLAN = `"type":"macvlan","master":"eth1","vlan":20`
		withIPAM    = `"type":"macvlan","master":"eth1","capabilities":{"ips":true},"ipam":{"type":"vendor"}`
	)
	for name, c := range map[string]struct {
		objects []string
		fault   string
	}{
		"an ignored VLAN":       {[]string{lanNAD(ignoredVLAN, "")}, "Weft starts no pod that would join another LAN"},
		"a suppressed rule":     {[]string{lanNAD(ignoredVLAN, "weftnet.github.io/ignore-rules: misplaced-key")}, ""},
		"ips without IPAM":      {[]string{lanNAD(`"type":"macvlan","master":"eth1"`, ""), runningPod(`"mac":""`)}, "default/lan has no ipam"},
		"an ignored request":    {[]string{lanNAD(withIPAM, ""), runningPod(`"ips":["10.2.0.9"]`)}, "requests 10.2.0.50/24, which its network-status lacks"},
		"a granted request":     {[]string{lanNAD(withIPAM, ""), runningPod(`"ips":["10.2.0.50"]`)}, ""},
		"a device with no link": {[]string{lanNAD(withIPAM, ""), runningPod(`"device-info":{"type":"pci"}`)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			faults := faultsOf(migrateCluster(t, "", append(doctortest.Installation(t, "thick"), c.objects...)))

			assert.Equal(t, c.fault == "", faults == "", faults)
			assert.Contains(t, faults, c.fault)
		})
	}
}

func TestBridgeThatMissesAVLANIsAFaultOnItsNode(t *testing.T) {
	var nad rest.Object
	require.NoError(t, yaml.Unmarshal([]byte(lanNAD(`"type":"bridge","bridge":"br1","vlan":20`, "")), &nad))
	for name, c := range map[string]struct {
		misses, known  bool
		faults, unseen int
	}{
		"misses":     {true, true, 1, 0},
		"filters":    {false, true, 0, 0},
		"not a node": {false, false, 0, 1},
	} {
		var report doctor.Report
		refused := map[string]bool{}

		checkBridgeVLANs(&report, []rest.Object{nad}, func(string, plan.VLANNeed) (bool, bool) { return c.misses, c.known }, refused)

		assert.Len(t, report.Checks, c.faults, name)
		assert.Len(t, refused, c.faults, name)
		assert.Len(t, report.Unseen, c.unseen, name)
	}
}
