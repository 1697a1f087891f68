// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package vmi

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/weftnet/weft/test/lab"
)

// Annotations runs KubeVirt's generator on a VMI manifest. With a nil pod it returns the annotations
// of a new launcher, and otherwise the changes that virt-controller makes to that pod.
func Annotations(t *testing.T, manifest string, pod *corev1.Pod) (annotations map[string]string) {
	t.Helper()
	check := func(data []byte, err error) []byte {
		if err != nil {
			t.Fatal("generate launcher annotations:", err)
		}
		return data
	}
	input := fmt.Sprintf(`{"vmi":%s,"pod":%s}`, check(yaml.YAMLToJSON([]byte(manifest))), check(json.Marshal(pod)))
	cmd := exec.CommandContext(t.Context(), "go", "run", "-trimpath", "./annotate")
	cmd.Dir = filepath.Join(lab.Cluster(t).Root(), "test/kubevirt")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = os.Stderr
	if err := json.Unmarshal(check(cmd.Output()), &annotations); err != nil {
		t.Fatal(err)
	}
	return annotations
}
