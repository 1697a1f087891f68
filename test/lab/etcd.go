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
	"os/exec"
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
	const maxOperations = 64 // 128 real pods would exceed etcd's limit on the size of a transaction
	type operation struct {
		Put Stored `json:"requestPut"`
	}
	for chunk := range slices.Chunk(objects, maxOperations) {
		var txn struct {
			Success []operation `json:"success"`
		}
		for _, object := range chunk {
			txn.Success = append(txn.Success, operation{object})
		}
		if err := cp.callEtcd(ctx, "txn", txn); err != nil {
			return err
		}
	}
	return nil
}

// Erase deletes the keys below a prefix that ends with a slash.
func (cp *ControlPlane) Erase(ctx context.Context, prefix string) error {
	return cp.callEtcd(ctx, "deleterange", struct {
		Key []byte `json:"key"`
		End []byte `json:"range_end"`
	}{[]byte(prefix), []byte(prefix + "\xff")})
}

// Compact discards etcd's history before a resource version, as the API server does every five minutes.
func (cp *ControlPlane) Compact(ctx context.Context, version string) error {
	return cp.callEtcd(ctx, "compaction", struct {
		Revision string `json:"revision"`
	}{version})
}

// CheckEtcdStreams returns an error if etcd may be too old for the API server to stream lists.
func (cp *ControlPlane) CheckEtcdStreams(ctx context.Context) error {
	args := append(cp.kube.Command(Etcd), "--version")
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).Output()
	if bytes.Contains(out, []byte("Version: 3.4.")) {
		return fmt.Errorf("%s has version 3.4", args[0])
	}
	return err
}

// callEtcd sends a request to a method of etcd's key-value service.
func (cp *ControlPlane) callEtcd(ctx context.Context, method string, message any) error {
	body, err := json.Marshal(message)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+etcdAddress+"/v3/kv/"+method, bytes.NewReader(body))
	if err != nil {
		return err
	}

	transport := &http.Transport{DialContext: cp.box.DialContext}
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return fmt.Errorf("write to etcd: %w", err)
	}
	defer response.Body.Close()

	if answer, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		return fmt.Errorf("write to etcd: %s: %s", response.Status, answer)
	}
	return nil
}
