// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

// Command annotate prints the network annotations that virt-controller gives a launcher pod, using
// KubeVirt's own generator. The lab runs it, so that the lab's module need not depend on KubeVirt.
//
// It reads {"vmi": …, "pod": …} from standard input. Without a pod it prints the annotations of a
// new launcher. With one it prints the changes that virt-controller makes to a running launcher.
package main

import (
	"encoding/json"
	"fmt"
	"os"

	corev1 "k8s.io/api/core/v1"
	v1 "kubevirt.io/api/core/v1"
	"kubevirt.io/kubevirt/pkg/network/pod/annotations"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "annotate:", err)
		os.Exit(1)
	}
}

func run() error {
	var in struct {
		VMI v1.VirtualMachineInstance `json:"vmi"`
		Pod *corev1.Pod               `json:"pod"`
	}
	if err := json.NewDecoder(os.Stdin).Decode(&in); err != nil {
		return err
	}
	generator := annotations.NewGenerator(defaultConfig{})
	out := json.NewEncoder(os.Stdout)
	if in.Pod != nil {
		return out.Encode(generator.GenerateFromActivePod(&in.VMI, in.Pod))
	}
	generated, err := generator.Generate(&in.VMI)
	if err != nil {
		return err
	}
	return out.Encode(generated)
}

type defaultConfig struct{}

// GetNetworkBindings returns no binding plugins.
func (defaultConfig) GetNetworkBindings() map[string]v1.InterfaceBindingPlugin { return nil }
