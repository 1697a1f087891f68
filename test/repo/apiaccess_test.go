// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package repo

import (
	"path/filepath"
	"slices"
	"testing"
)

// The operator is exempt because it writes through controller-runtime.
func TestOnePackageConnectsAndOneWatches(t *testing.T) {
	constructors := []string{"NewForConfig", "RESTClientFor", "RESTClientForConfigAndClient", "UnversionedRESTClientFor", "HTTPClientFor", "TransportFor"}
	for _, p := range packages(t) {
		if !belowAny(p.relPath(), "internal", "cmd") || below(p.relPath(), "internal/operator") {
			continue
		}
		if slices.Contains(p.Imports, "k8s.io/client-go/tools/cache") && p.relPath() != "internal/kube/watch" {
			t.Errorf("%s imports client-go's cache, want it to use internal/kube/watch", p.relPath())
		}
		if p.relPath() == "internal/kube/client" {
			continue
		}
		for _, name := range p.GoFiles {
			f := parse(t, filepath.Join(p.Dir, name), 0)
			for _, call := range constructors {
				if selects(f, "rest", call) || selects(f, "clientrest", call) || selects(f, "kubernetes", call) {
					t.Errorf("%s/%s calls %s, want it to use internal/kube/client", p.relPath(), name, call)
				}
			}
		}
	}
}
