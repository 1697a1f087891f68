// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/validation/field"
	v1 "kubevirt.io/api/core/v1"
	"kubevirt.io/kubevirt/pkg/dra/admitter"
	"kubevirt.io/kubevirt/pkg/virt-config/featuregate"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/manual"
)

// gates answers as a KubeVirt with this configuration does.
type gates struct{ config *v1.DeveloperConfiguration }

func (g gates) on(gate string) bool { return featuregate.IsEnabled(gate, g.config) }

func (g gates) GPUsWithDRAGateEnabled() bool    { return g.on(featuregate.GPUsWithDRAGate) }
func (g gates) HostDevicesWithDRAEnabled() bool { return g.on(featuregate.HostDevicesWithDRAGate) }
func (g gates) NetworkDevicesWithDRAGateEnabled() bool {
	return g.on(featuregate.NetworkDevicesWithDRAGate)
}

func decode[T any](t *testing.T, text string) (object T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(text), &object); err != nil {
		t.Fatal(err)
	}
	return object
}

func TestGuideGatesAdmitTheExample(t *testing.T) {
	kubeVirt := decode[v1.KubeVirt](t, manual.Code(t, "guides/kubevirt.md", "featureGates"))
	example, err := os.ReadFile("../../../examples/cluster/vm-vf.yaml")
	_, manifest, found := strings.Cut(string(example), "\n---\n")
	if !found {
		t.Fatalf("vm-vf.yaml has no second object: %v", err)
	}
	vm := decode[v1.VirtualMachine](t, manifest)
	g := gates{kubeVirt.Spec.Configuration.DeveloperConfiguration}
	if !g.on(featuregate.HostDevicesGate) {
		t.Errorf("the guide does not turn on %s, which virt-api requires for hostDevices", featuregate.HostDevicesGate)
	}
	spec := &vm.Spec.Template.Spec
	if len(spec.Domain.Devices.HostDevices) != 1 {
		t.Errorf("the example has the host devices %v, want one", spec.Domain.Devices.HostDevices)
	}
	if causes := admitter.NewValidator(field.NewPath("spec"), spec, g).ValidateCreation(); len(causes) > 0 {
		t.Errorf("KubeVirt rejects the example: %v", causes)
	}
}
