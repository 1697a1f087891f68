// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// StateDBAnswer is the response of /v1/statedb.
type StateDBAnswer struct {
	Head
	// Tables maps table names to their rows.
	Tables json.RawMessage `json:"tables"`
}

func (s *Server) statedb(_ *http.Request, head Head) any {
	if s.Tables == nil {
		return refusal(http.StatusNotFound, driverOff)
	}
	var tables bytes.Buffer
	if err := s.Tables(&tables); err != nil {
		return refusal(http.StatusInternalServerError, fmt.Sprintf("dump tables: %v", err))
	}
	return StateDBAnswer{Head: head, Tables: tables.Bytes()}
}

// StateDB returns the network driver's tables.
func (c *Client) StateDB(ctx context.Context) (*StateDBAnswer, error) {
	return get[StateDBAnswer](ctx, c, "/v1/statedb", nil)
}
