// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netcheck

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestFailedPullNamesTheServiceAccount(t *testing.T) {
	for _, reason := range []string{"ErrImagePull", "ImagePullBackOff"} {
		pod := (&check{Namespace: "shop"}).podSpec(&member{})
		pod.Status.InitContainerStatuses = []corev1.ContainerStatus{{State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: reason}}}}
		const want = "imagePullSecrets of the ServiceAccount shop/default"
		if got := podFailure(pod); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", reason, got, want)
		}
		if pod.Spec.ServiceAccountName != "" || len(pod.Spec.ImagePullSecrets) > 0 {
			t.Error("the probe pod does not get the pull secrets of the default ServiceAccount")
		}
	}
}
