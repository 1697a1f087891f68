// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"
)

// By default, kube-prometheus-stack selects monitors and rules by the label release.
func TestDocumentedMonitoringSuitsThePrometheusStack(t *testing.T) {
	values := set{}
	for _, flag := range regexp.MustCompile(`(monitoring\.[\w.]+)=(\w+)`).FindAllStringSubmatch(text(t, "../../docs/operations/running.md"), -1) {
		require.NoError(t, yaml.Unmarshal([]byte(flag[1]+": "+flag[2]), &values))
	}

	all := rendered(t, defaultCluster, values)

	for _, kind := range []string{"PodMonitor", "PrometheusRule"} {
		assert.Equal(t, "STACK", at(t, all[kind+" kube-system/weft"], "metadata", "labels", "release"), kind)
	}
	assert.NotContains(t, notes(t, values), "kube-prometheus-stack")
}

func TestNotesNameTheLabelThatMonitoringLacks(t *testing.T) {
	assert.NotContains(t, notes(t, nil), "kube-prometheus-stack")
	for _, value := range []string{"monitoring.podMonitor", "monitoring.rules"} {
		assert.Contains(t, notes(t, set{value + ".enabled": true}), "set "+value+".labels.release")
	}
}

// Argo CD reports a default that the CRD adds as drift.
func TestRelabelingsNameTheirAction(t *testing.T) {
	monitor := rendered(t, defaultCluster, set{"monitoring.podMonitor.enabled": true})["PodMonitor kube-system/weft"]
	endpoint := at(t, monitor, "spec", "podMetricsEndpoints").([]any)[0]

	for _, relabeling := range at(t, endpoint, "relabelings").([]any) {
		assert.Contains(t, relabeling, "action")
	}
}
