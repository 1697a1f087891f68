// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package protocol

import (
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"reflect"
	"testing"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/ipam"
)

// The first version's frames still decode, and the client rejects an answer that does not fit.
func TestAllocate(t *testing.T) {
	const (
		header  = `{"version":1,"requestID":"c-eth0/allocate",`
		request = header + `"verb":"allocate","allocate":{"conf":"e30=","sandbox":{"containerID":"c","ifName":"eth0","netns":"/n"},` +
			`"podNamespace":"shop","podName":"web","podUID":"u","record":"c-eth0","requests":[{"network":"shop/a","interface":"net1",` +
			`"ranges":[{"subnet":"10.2.0.0/24","usable":[{"first":"10.2.0.1","last":"10.2.0.254"}]}],"tokens":["t"]}]}}`
	)
	var req Request
	if err := json.Unmarshal([]byte(request), &req); err != nil {
		t.Fatal(err)
	}

	for allocated, want := range map[string][]ipam.Result{
		`[{"addresses":[{"address":"10.2.0.7/24"}]}]`: {{Addresses: []ipam.Address{{Address: netip.MustParsePrefix("10.2.0.7/24")}}}},
		`[{"addresses":[{"address":"10.3.0.7/24"}]}]`: nil,
		`[{"addresses":[]}]`:                          nil,
		`[]`:                                          nil,
	} {
		sent := make(chan json.RawMessage, 1)
		c := dial(t, func(conn net.Conn) {
			var raw json.RawMessage
			_ = Read(conn, &raw)
			sent <- raw
			_ = Write(conn, json.RawMessage(header+`"done":true,"allocated":`+allocated+"}"))
		})

		got, err := c.Allocate(t.Context(), *req.Allocate)
		c.Close()
		if _, failed := errors.AsType[*cnierr.Error](err); failed != (want == nil) || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, %v", allocated, got, err)
		}
		if raw := <-sent; string(raw) != request {
			t.Errorf("sent %s", raw)
		}
	}
}
