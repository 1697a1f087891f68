// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"strings"
	"testing"
)

// Version 0.5.0 wrote the table. Never regenerate it.
func TestHotPlugKeepsConnectionsInReplyTableOfEarlierVersion(t *testing.T) {
	f := startTraffic(t, asksDefault)
	f.sh(f.ns, "nft flush ruleset; nft -f testdata/18436ae3/weft-primary.nft")
	open := f.connect(f.primaryFlows())
	f.hotPlug(f.agent, strings.Replace(asksDefault, "}]", `},{"name":"nodelan"}]`, 1), 0)
	f.hotPlug(f.agent, asksDefault, 0)
	f.wantAlive(open)
	f.connect(f.primaryFlows())
}
