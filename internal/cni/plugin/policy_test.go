// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package plugin_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/cni/protocol/apply"
)

// The agent reads a link's addresses from the record, so each request must follow the step that records some.
func TestPlugAwaitsFiltersWhenAddressesBecomeKnown(t *testing.T) {
	type known struct{ lease, result bool }
	f := newFixture(t)
	a := f.startIPAM("neta")
	f.ok("ADD")
	requests := make(chan known, 10)
	a.Enforce(func() {
		all := f.decoded().Attachments
		plugged := all[len(all)-1]
		requests <- known{lease: plugged.Leased != nil, result: plugged.Result != nil}
	})

	a.Ask("neta,netb")
	f.wantOutcome(f.applyCommand(apply.Plug), apply.Done)

	close(requests)
	var got []known
	for k := range requests {
		got = append(got, k)
	}
	assert.Equal(t, []known{{lease: true}, {lease: true, result: true}}, got)
}
