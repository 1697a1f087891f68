// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package daemonset

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestProgramCanRunInASidecar(t *testing.T) {
	for policy, want := range map[corev1.ContainerRestartPolicy]bool{"Always": true, "Never": false} {
		var s Set
		s.Spec.Template.Spec.InitContainers = []corev1.Container{{Command: []string{"/dhcp", "daemon"}, RestartPolicy: &policy}}
		if got := s.Has("dhcp"); got != want {
			t.Errorf("restartPolicy %s: got %t, want %t", policy, got, want)
		}
	}
}
