// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// fixedTop is a TopView with a fixed result.
type fixedTop Top

func (f fixedTop) Top() Top { return Top(f) }

func TestTop(t *testing.T) {
	client, _, _ := serve(t, &view{node: Node{Name: "n1"}}, func(s *Server) {
		s.Top = fixedTop{Progress: make([]Progress, MaxProgress+7), Slots: Slots{Limit: 4}}.Top
	})
	a, err := client.Top(t.Context())
	require.NoError(t, err)
	assert.Equal(t, "n1", a.Node)
	assert.Equal(t, "n1", a.State.Name)
	assert.NotZero(t, a.Now)
	assert.Equal(t, 4, a.Top.Slots.Limit)
	assert.Len(t, a.Top.Progress, MaxProgress)
	assert.Equal(t, 7, a.Top.LeftOut)
	raw, err := json.Marshal(a)
	require.NoError(t, err)
	assert.NotContains(t, string(raw), "null")

	client, _, _ = serve(t, &view{}, nil)
	_, err = client.Top(t.Context())
	assert.ErrorContains(t, err, "does not record recent activity", "of an agent that keeps nothing")
}
