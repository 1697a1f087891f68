// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// StateDBAnswer is the response of /v1/statedb.
type StateDBAnswer struct {
	Head
	// Tables maps table names to their rows.
	Tables json.RawMessage `json:"tables"`
}

// ServeTables enables /v1/statedb. dump must write a JSON object. Call it before Run.
func (s *Server) ServeTables(dump func(io.Writer) error) { s.dump = dump }

func (s *Server) statedb(w http.ResponseWriter, _ *http.Request) {
	if s.dump == nil {
		s.refuse(w, http.StatusNotFound, driverOff)
		return
	}
	var tables bytes.Buffer
	if err := s.dump(&tables); err != nil {
		s.refuse(w, http.StatusInternalServerError, fmt.Sprintf("dump tables: %v", err))
		return
	}
	s.answer(w, StateDBAnswer{Head: s.head(s.view.Node().Name), Tables: tables.Bytes()})
}

// StateDB returns the network driver's tables.
func (c *Client) StateDB(ctx context.Context) (*StateDBAnswer, error) {
	var a StateDBAnswer
	return &a, c.get(ctx, "/v1/statedb", nil, &a, &a.Head)
}
