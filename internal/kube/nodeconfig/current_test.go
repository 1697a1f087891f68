// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig_test

import (
	"testing"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

func TestLaggingServerGivesNeitherAnOldConfigurationNorNone(t *testing.T) {
	server := kubetest.New(t)
	server.Apply(config("n1", 1, 1))
	server.ListOnlyFromCache(true)

	f := start(t, server)
	eventually.True(t, "the list to fail twice", func() bool { return server.Count("list", resource) > 2 })
	server.Apply(config("n1", 2, 4))
	server.ListOnlyFromCache(false)

	f.next("n1 of generation 2 has 4")
}
