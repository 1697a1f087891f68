// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/weftnet/weft/internal/cli/get"
	"github.com/weftnet/weft/internal/cni/netstatus"
)

func TestNetworkOfASidecarsDeviceCanBeProbed(t *testing.T) {
	sidecar := corev1.Container{RestartPolicy: new(corev1.ContainerRestartPolicyAlways)}
	sidecar.Resources.Limits = corev1.ResourceList{"a.io/nic": {}}
	pod := &corev1.Pod{Spec: corev1.PodSpec{InitContainers: []corev1.Container{sidecar}}}
	if !canProbe(get.Network{Resource: "a.io/nic"}, pod, netstatus.Entry{MAC: "02:00:00:00:00:01"}) {
		t.Error("want check network to be suggested")
	}
}
