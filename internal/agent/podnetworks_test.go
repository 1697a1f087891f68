// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package agent_test

import (
	"slices"
	"strings"
	"testing"
)

func (r *rig) podNetworkSeries() (series []string) {
	_, text := r.get("/metrics")
	for line := range strings.Lines(text) {
		if labels, ok := strings.CutPrefix(line, "pod_network_name_info"); ok {
			series = append(series, strings.TrimSpace(labels))
		}
	}
	return series
}

func TestPodNetworkInfoFollowsNetworkStatus(t *testing.T) {
	r := newRig(t)
	r.server.Apply(r.pod("a", "neta"))
	for name, status := range map[string]string{
		"broken": `[{"name":`,
		"edited": `[{"name":"x","interface":"net1"},{"name":"y","interface":"net1"},{"name":"no-link"},{"name":"` + strings.Repeat("z", 600) + `","interface":"net2"}]`,
	} {
		r.server.Put(map[string]any{
			"kind": "Pod", "metadata": map[string]any{"name": name, "annotations": map[string]any{statusKey: status}}, "spec": map[string]any{"nodeName": "n1"},
		})
	}
	r.startReady()
	r.add("a", "neta")
	if got := r.podNetworkSeries(); len(got) > 0 {
		t.Errorf("want no series by default, got %q", got)
	}
	r.stop()

	r.config["podNetworkInfo"] = true
	r.startReady()
	want := []string{
		`{interface="eth0",namespace="default",network_name="primary",pod="a"} 0`,
		`{interface="net1",namespace="default",network_name="default/neta",pod="a"} 0`,
		`{interface="net1",namespace="default",network_name="x",pod="edited"} 0`,
	}
	if got := r.podNetworkSeries(); !slices.Equal(got, want) {
		t.Errorf("series %q, want %q", got, want)
	}
	r.del("a")
	r.server.Delete("pods", "default", "a")
	r.await("the deleted pod has no series", func() bool { return slices.Equal(r.podNetworkSeries(), want[2:]) })
}
