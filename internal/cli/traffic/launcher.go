// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package traffic

import (
	"cmp"
	"maps"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"
)

// launcherLabels returns the labels that KubeVirt gives the pod of a VM. template is the VM's, and name is ""
// if KubeVirt generates it.
func launcherLabels(template *corev1.Pod, name string) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, template.Labels)
	labels["kubevirt.io"] = "virt-launcher"
	hostname, _, _ := strings.Cut(name, ".")
	hostname = cmp.Or(template.Spec.Hostname, hostname[:min(len(hostname), validation.DNS1123LabelMaxLength)])
	if hostname != "" {
		labels["vm.kubevirt.io/name"] = hostname
	}
	if name != "" && len(name) <= content.LabelValueMaxLength { // a longer one is hashed
		labels["vmi.kubevirt.io/id"] = name
	}
	return labels
}
