// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package nodeconfig_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestEachChangeOfValidityHasOneEvent(t *testing.T) {
	t.Parallel() // each status waits for more changes
	r := governedNode(t, coreNode, never)

	r.editClusterConfig("c", "sriov", "Not a name")
	r.editClusterConfig("c", "other", "Not a name") // the same mistake
	r.editClusterConfig("c", "sriov", "Nor this")
	r.editClusterConfig("c", "sriov", "vfs")

	r.awaitReasons("c", "Invalid", "Invalid", "Accepted")
}

func TestConflictHasOneEventAtEachEnd(t *testing.T) {
	t.Parallel() // each status waits for more changes
	r := governedNode(t, coreNode, never)

	r.editClusterConfig("later", "sriov", "nics")
	r.editClusterConfig("later", "sriov", "links") // the same conflict
	assert.Equal(t, "vfs", r.poolOf("n1"))
	r.editClusterConfig("later", "other", "links")

	r.awaitReasons("later", "Conflicting", "Resolved")
	assert.Empty(t, r.reasons("c"), "the events of the config that has priority")
}

func TestMetricsDescribeTheClusterConfigs(t *testing.T) {
	r := governedNode(t, coreNode, never)
	scraped := httptest.NewRecorder()

	r.metrics.Handler().ServeHTTP(scraped, httptest.NewRequest(http.MethodGet, "/metrics", nil))

	assert.Contains(t, scraped.Body.String(), `weft_operator_nodes{config="c"} 1`)
	assert.Contains(t, scraped.Body.String(), `weft_operator_configs{state="governed"} 1`)
}
