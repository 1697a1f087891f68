// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// fixedTop is a TopView with a fixed result.
type fixedTop Top

func (f fixedTop) Top() Top { return Top(f) }

func TestTop(t *testing.T) {
	client, _, _ := serve(t, &view{node: Node{Name: "n1"}}, func(s *Server) {
		s.Top = fixedTop{Progress: make([]Progress, MaxProgress+7), Slots: Slots{Limit: 4}}.Top
	})
	a, err := client.Top(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	assert.Equal(t, "n1", a.Node)
	assert.Equal(t, "n1", a.State.Name)
	assert.NotZero(t, a.Now)
	assert.Equal(t, 4, a.Top.Slots.Limit)
	if len(a.Top.Progress) != MaxProgress || a.Top.LeftOut != 7 {
		t.Errorf("%d attachments, %d left out", len(a.Top.Progress), a.Top.LeftOut)
	}
	if raw, err := json.Marshal(a); err != nil || bytes.Contains(raw, []byte("null")) {
		t.Errorf("a list is null: %s %v", raw, err)
	}

	client, _, _ = serve(t, &view{}, nil)
	if _, err := client.Top(t.Context()); err == nil || !strings.Contains(err.Error(), "does not record recent activity") {
		t.Errorf("of an agent that keeps nothing: %v", err)
	}
}
