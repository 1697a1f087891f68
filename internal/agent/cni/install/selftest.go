// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/weftnet/weft/internal/wake"
)

// SelfTest runs in the pod of "helm test". It waits until statusFile, a downward API file
// with the pod's network-status annotation, lists a secondary network, and returns its name.
func SelfTest(ctx context.Context, statusFile string) (string, error) {
	for {
		data, err := os.ReadFile(statusFile)
		if err != nil {
			return "", fmt.Errorf("read the pod's network-status: %w", err)
		}
		var networks []struct {
			Name    string `json:"name"`
			Default bool   `json:"default"`
		}
		_ = json.Unmarshal(data, &networks) // the file is empty until the kubelet sees the annotation
		for _, n := range networks {
			if !n.Default {
				return n.Name, nil
			}
		}
		if !wake.Pause(ctx, time.Second) {
			return "", fmt.Errorf("the pod started without its secondary network (network-status is %q), "+
				"so the runtime does not use Weft's conflist; check the chart's platform value and run weft doctor --cluster", data)
		}
	}
}
