// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
)

// parentHasAgent renders a chart that depends on Weft with Helm's usual condition.
func parentHasAgent(t *testing.T, s set) (bool, error) {
	t.Helper()
	weft, err := loader.LoadDir(chartDir)
	if err != nil {
		t.Fatal(err)
	}
	parent := &chart.Chart{Metadata: &chart.Metadata{
		APIVersion:   "v2",
		Name:         "platform",
		Version:      "1.0.0",
		Dependencies: []*chart.Dependency{{Name: "weft", Version: weft.Metadata.Version, Condition: "weft.enabled"}},
	}}
	parent.AddDependency(weft)
	if err := chartutil.ProcessDependencies(parent, s.values()); err != nil {
		t.Fatal(err)
	}
	version, err := common.ParseKubeVersion(defaultCluster.version)
	if err != nil {
		t.Fatal(err)
	}
	capabilities := common.DefaultCapabilities.Copy()
	capabilities.KubeVersion = *version
	values, err := util.ToRenderValues(parent, s.values(), common.ReleaseOptions{Name: "platform", Namespace: defaultCluster.namespace}, capabilities)
	if err != nil {
		return false, err
	}
	files, err := engine.Render(parent, values)
	return strings.Contains(files["platform/charts/weft/templates/agent.yaml"], "kind: DaemonSet"), err
}

func TestParentChartSwitchesWeft(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		if got, err := parentHasAgent(t, set{"weft.enabled": enabled}); err != nil || got != enabled {
			t.Errorf("weft.enabled=%t: the agent is rendered: %t (%v)", enabled, got, err)
		}
	}
	if _, err := parentHasAgent(t, set{"weft.enabled": true, "weft.disabled": true}); err == nil {
		t.Error("an unknown value is accepted")
	}
	if _, err := render(t, defaultCluster, set{"enabled": false}); err == nil {
		t.Error("Weft's own chart accepts enabled=false, and installs Weft")
	}
}
