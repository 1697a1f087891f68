// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
)

// Stored is an object as the API server keeps it in etcd.
type Stored struct {
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
}

// Store writes objects directly to the lab's etcd, which is much faster than creating them. The API
// server serves them like any others, but has not validated them.
func (cp *ControlPlane) Store(ctx context.Context, objects []Stored) error {
	const maxOperations = 128 // etcd's limit for one transaction
	type operation struct {
		Put Stored `json:"requestPut"`
	}
	transport := &http.Transport{DialContext: cp.box.DialContext}
	defer transport.CloseIdleConnections()
	for chunk := range slices.Chunk(objects, maxOperations) {
		var txn struct {
			Success []operation `json:"success"`
		}
		for _, object := range chunk {
			txn.Success = append(txn.Success, operation{object})
		}
		body, err := json.Marshal(txn)
		if err != nil {
			return err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://127.0.0.1:2379/v3/kv/txn", bytes.NewReader(body))
		if err != nil {
			return err
		}
		response, err := transport.RoundTrip(request)
		if err != nil {
			return fmt.Errorf("write to etcd: %w", err)
		}
		answer, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("write to etcd: %s: %s", response.Status, answer)
		}
	}
	return nil
}
