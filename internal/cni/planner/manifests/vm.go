// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/yamltext"
)

const kubeVirtGroup = "kubevirt.io"

// addVMNetworks makes pod the launcher of a VM with the given spec. As KubeVirt does, it turns the VM's
// Multus networks into the pod's annotations.
func (pod *Pod) addVMNetworks(v *fieldReader, spec map[string]*yaml.Node) {
	pod.VM, pod.Launcher = true, true
	pod.Claims = true // the VM's spec does not show the devices that KubeVirt or a webhook will request
	names := map[string][]string{}
	for i, n := range yamltext.Elements(spec["networks"]) {
		field := fmt.Sprintf("spec.networks[%d].multus", i)
		multus := v.object(v.object(n, "spec.networks")["multus"], field)
		if len(multus) == 0 {
			continue // the pod network
		}
		name := v.text(multus, field+".", "networkName")
		if name == "" {
			v.fail(field+".networkName", "is missing")
		}
		key := plan.NetworksAnnotation
		if isDefault := yamltext.Target(multus["default"]); isDefault != nil && isDefault.Value == "true" {
			key = plan.DefaultNetworkAnnotation
		}
		if pod.VMFields == nil {
			pod.VMFields = map[string]string{}
		}
		pod.VMFields[fmt.Sprintf("annotation %s[%d]", key, len(names[key]))] = field + ".networkName"
		names[key] = append(names[key], name)
	}
	if pod.Annotations == nil {
		pod.Annotations = map[string]string{}
	}
	for key, list := range names {
		pod.Annotations[key] = strings.Join(list, ",")
	}
}
