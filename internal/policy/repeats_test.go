// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package policy_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/weftnet/weft/internal/policy"
)

func TestRepeatedPeersAndPortsAddNoAddresses(t *testing.T) {
	allocated := func(copies int) int64 {
		w, db := cluster(parse(t, "lan", "egress: [{to: ["+strings.Repeat("{podSelector: {}},", copies)+"], ports: ["+strings.Repeat("{port: api},", copies)+"]}]"))
		peer := *db
		for range 1000 {
			last := peer.Addresses[len(peer.Addresses)-1]
			peer.Addresses = append(peer.Addresses, policy.Address{Network: last.Network, IP: last.IP.Next().Next()})
		}
		w.Pods = func([]string, labels.Selector) []*policy.Pod { return []*policy.Pod{&peer} }

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		w.Compile(db, "x/lan")
		runtime.ReadMemStats(&after)
		return int64(after.TotalAlloc - before.TotalAlloc)
	}

	assert.Less(t, allocated(500), 3*allocated(1))
}
