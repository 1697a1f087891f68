// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package config

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestNamespaces(t *testing.T) {
	for keys, want := range map[string]string{
		`{}`: "kube-system [] false [default]",
		`{"multusNamespace": "infra", "defaultNetworks": ["lan"], "namespaceIsolation": true, "globalNamespaces": "a,b"}`: "infra [lan] true [a b]",
	} {
		var cni CNI
		if err := json.Unmarshal([]byte(keys), &cni.Conf); err != nil {
			t.Fatal(err)
		}
		c, err := cni.Namespaces()
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%s %v %t %v", c.MultusNamespace, c.DefaultNetworks, c.NamespaceIsolation, c.GlobalNamespaces); got != want {
			t.Errorf("%s: got %s, want %s", keys, got, want)
		}
	}
}
