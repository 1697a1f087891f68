// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"maps"
	"strings"
	"testing"
)

func TestOperatorFeaturesNeedTheOperator(t *testing.T) {
	for _, feature := range []string{"services.enabled", "placement.enabled", "operator.webhook.pods"} {
		if rendered(t, defaultCluster, set{feature: true})["Deployment kube-system/weft-operator"] == nil {
			t.Errorf("%s installs no operator", feature)
		}
		want := feature + " needs the operator"
		if got := refused(t, defaultCluster, set{feature: true, "operator.enabled": false}); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	const want = "operator.webhook.pods needs operator.webhook.enabled"
	if got := refused(t, defaultCluster, set{"operator.webhook.pods": true, "operator.webhook.enabled": false}); !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNotesNameIgnoredValues(t *testing.T) {
	notes := func(s set) string {
		files, err := renderFiles(t, defaultCluster, s)
		if err != nil {
			t.Fatal(err)
		}
		return files["weft/templates/NOTES.txt"]
	}
	settings := set{
		"ipam.order": "lowest", "ipam.probe": true, "ipam.deletedNodeDelay": "1m", "vmi.observedAddresses": true,
		"startupTaint.key": "example.com/weft", "networkDriver.driverName": "net.example.com", "agent.apiServer.port": 6443,
		"placement.failurePolicy": "Fail",
	}
	got := notes(settings)
	for name := range settings {
		if !strings.Contains(got, "Warning: "+name+" has no effect without ") {
			t.Errorf("want a warning about %s in:\n%s", name, got)
		}
	}
	maps.Copy(settings, set{
		"ipam.enabled": true, "vmi.mode": "report", "startupTaint.enabled": true, "networkDriver.enabled": true, "agent.apiServer.host": "192.0.2.1",
		"placement.enabled": true,
	})
	for _, s := range []set{nil, settings} {
		if got := notes(s); strings.Contains(got, "Warning") {
			t.Errorf("%v: want no warning in:\n%s", s, got)
		}
	}
}
