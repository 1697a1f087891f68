// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
)

func TestBudgetBindsOnlyWithPlacementOrServices(t *testing.T) {
	for feature, want := range map[string]string{"ipam.enabled": "100%", "networkDriver.enabled": "100%", "placement.enabled": "1", "services.enabled": "1"} {
		budget := rendered(t, defaultCluster, set{feature: true})["PodDisruptionBudget kube-system/weft-operator"]

		if got := fmt.Sprint(at(t, budget, "spec", "maxUnavailable")); got != want {
			t.Errorf("with %s, maxUnavailable is %s, want %s", feature, got, want)
		}
		if got := at(t, budget, "spec", "unhealthyPodEvictionPolicy"); got != "AlwaysAllow" {
			t.Errorf("with %s, unhealthyPodEvictionPolicy is %v, want AlwaysAllow", feature, got)
		}
	}
}

func TestStoppingOperatorOutlastsItsEndpoint(t *testing.T) {
	operator := containersOf(t, rendered(t, defaultCluster, set{"placement.enabled": true})["Deployment kube-system/weft-operator"])[0]

	want := &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: 5}}}
	if diff := cmp.Diff(want, operator.Lifecycle); diff != "" {
		t.Errorf("lifecycle (-want +got):\n%s", diff)
	}
}

// Helm 4 refuses an upgrade that sets a field which a user has patched in.
func TestAgentsHaveNoDefaultAffinity(t *testing.T) {
	pod := at(t, rendered(t, defaultCluster, set{})["DaemonSet kube-system/weft-agent"], "spec", "template", "spec")

	if got := fmt.Sprint(pod); strings.Contains(got, "affinity") {
		t.Errorf("want no affinity in %s", got)
	}
}
