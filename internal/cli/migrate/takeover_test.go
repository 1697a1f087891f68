// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/internal/cli/doctor/doctortest"
)

const published = `"conflist": "/etc/cni/net.d/00-multus.conflist.weft.conflist"`

func TestTakeOverNeedsARunningAgentWithAConflist(t *testing.T) {
	const ready = `conditions: [{type: Ready, status: "True"}]`
	agent := func(report string, replace ...string) string {
		return strings.NewReplacer(replace...).Replace(doctortest.AgentPod("", "", report))
	}

	for name, c := range map[string]struct{ pod, want string }{
		"attaches pods": {
			pod:  agent(published),
			want: "ok take-over: Multus can be stopped on node n1",
		},
		"waits for Multus' file to go": {
			pod:  agent(published+`, "problems": ["Multus comes first"]`, ready, ""),
			want: "ok take-over: Multus can be stopped",
		},
		"lacks a plugin": {
			pod:  agent(published + `, "plugins": ["bridge"]`),
			want: "warn plugins: plugin macvlan",
		},
		"has a file that Multus would adopt": {
			pod:  agent(`"conflist": "/etc/00-weft.conflist"`),
			want: "warn multus runs: 00-weft.conflist",
		},
		"starts": {
			pod:  agent(`"problems": ["starting", "b"]`),
			want: "fault take-over: has not written its conflist yet: starting",
		},
		"withdraws": {
			pod:  agent("", "env: []", "command: [/weft-agent, withdraw]"),
			want: "fault take-over: node n1: Weft is being removed",
		},
		"serves only claims": {
			pod:  agent(`"cniDisabled": true`),
			want: "fault take-over: agent.config.cni.enabled is false",
		},
		"has an empty report": {
			pod:  agent(""),
			want: "fault take-over: the agent has not reported one",
		},
		"has an unreadable report": {
			pod:  agent(published + ","),
			want: "fault take-over: the agent has not reported one",
		},
		"has crashed since its report": {
			pod:  agent(published, ready, "containerStatuses: [{state: {waiting: {reason: CrashLoopBackOff}}}]"),
			want: "fault take-over: CrashLoopBackOff",
		},
		"is being deleted": {
			pod:  agent(published, "name: agent,", `name: agent, deletionTimestamp: "2026-01-01T00:00:00Z",`),
			want: "fault take-over: weft-agent is not ready",
		},
		"runs only on another node": {
			pod:  agent(published, "nodeName: n1", "nodeName: n2"),
			want: "fault take-over: no weft-agent pod",
		},
	} {
		t.Run(name, func(t *testing.T) {
			report := migrateCluster(t, "n1", append(doctortest.Installation(t, "thick workload"), c.pod))

			doctortest.Expect(t, report, c.want)
		})
	}
}

func TestTakeOverRejectsANodeThatCannotRunWeft(t *testing.T) {
	for name, node := range map[string]string{
		"unknown": strings.Replace(doctortest.ReadyNode, "n1", "n2", 1),
		"Windows": strings.Replace(doctortest.ReadyNode, "osImage: Linux", "operatingSystem: windows", 1),
	} {
		_, err := Cluster(t.Context(), doctortest.ServeObjects(t, node), "n1")

		assert.ErrorContains(t, err, "node n1 not found, or it does not run Linux", name)
	}
}

// listAttachingNode lists the node n1 and an agent that attaches its pods.
func listAttachingNode(plural, _ string) ([]string, error) {
	document := map[string]string{"nodes": doctortest.ReadyNode, "pods": doctortest.AgentPod("", "", published)}[plural]
	if document == "" {
		return nil, nil
	}
	object, err := yaml.YAMLToJSON([]byte(document))
	return []string{string(object)}, err
}

func TestTakeOverFailsOnUnreadableObjects(t *testing.T) {
	for _, forbidden := range []string{"nodes", "pods", "network-attachment-definitions"} {
		api := doctortest.ServeAPI(t, func(plural, fields string) ([]string, error) {
			if plural == forbidden {
				return nil, errors.New("forbidden")
			}
			return listAttachingNode(plural, fields)
		}, doctortest.AllowAll)

		report, err := Cluster(t.Context(), api, "n1")

		assert.True(t, err != nil || report.Faulty(), "want an error or a fault if the %s cannot be listed", forbidden)
	}
}

func TestTakeOverReadsOnlyItsNode(t *testing.T) {
	want := map[string]string{"nodes": "metadata.name=n1", "pods": "spec.nodeName=n1"}
	api := doctortest.ServeAPI(t, func(plural, fields string) ([]string, error) {
		assert.Equal(t, want[plural], fields, "the field selector for %s", plural)
		return listAttachingNode(plural, fields)
	}, doctortest.AllowAll)

	report, err := Cluster(t.Context(), api, "n1")

	require.NoError(t, err)
	doctortest.Expect(t, report, "ok take-over: Multus can be stopped")
}
