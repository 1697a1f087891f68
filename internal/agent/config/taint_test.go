// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weftnet/weft/internal/agent/config"
)

func TestStartupTaintMustBeAKeyOfTheUser(t *testing.T) {
	for cni, want := range map[string]string{
		"startupTaint: example.com/starting":                 "<nil>",
		"startupTaint: 'example.com/starting:NoSchedule'":    "omit the value and the effect",
		"startupTaint: node.kubernetes.io/not-ready":         "is managed by Kubernetes",
		"startupTaint: example.com/starting, enabled: false": "cni.startupTaint: needs cni.enabled",
	} {
		_, err := config.Parse("a.yaml", []byte("nodeName: n1\ncni: {"+cni+"}"), config.Overrides{})
		if got := fmt.Sprint(err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", cni, got, want)
		}
	}
}
