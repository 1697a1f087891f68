// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/eventually"
)

// A later list names the version that the cache has, which no server may answer with less.
func TestOnlyTheFirstListOfACurrentCacheNeedsEtcd(t *testing.T) {
	server, c := pagedPods(t)
	c.cfg.Page = 0
	c.cfg.Current = true
	server.ListOnlyFromCache(true)

	go c.Run(t.Context())
	eventually.True(t, "the first answer", func() bool { return !c.Loading() })
	assert.Empty(t, c.All())

	server.ListOnlyFromCache(false)
	eventually.True(t, "the watch", func() bool { return server.Watches("pods") == 1 })
	assert.Len(t, c.All(), 3)

	server.ListOnlyFromCache(true)
	server.ResetRequests()
	server.Apply("{kind: Node, metadata: {name: n1}}") // the watch falls behind the compaction
	server.Compact()
	eventually.True(t, "another list", func() bool { return server.Count("list", "pods") > 0 })
	server.Apply("{kind: Pod, metadata: {name: d}}")
	eventually.True(t, "the new pod", func() bool { return c.Get("default", "d") != nil })
}
