// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestPlatformIsAdvisedWhereItChangesADirectory(t *testing.T) {
	for _, name := range []string{"k3s", "k0s", "microk8s", "gke"} {
		assert.Contains(t, platformRemedy(name), "--set platform="+name)
	}
}

func TestPlatformWithTheDefaultDirectoriesIsNotAdvised(t *testing.T) {
	for _, name := range []string{"kind", "rke2", "talos"} {
		assert.Empty(t, platformRemedy(name), name)
	}
}
