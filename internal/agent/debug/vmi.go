// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/weftnet/weft/internal/vm/snapshot"
)

// VMIView gives the debug server access to the node's VMIs. It must be safe for concurrent use.
type VMIView interface {
	// VMIs lists the node's VMIs, sorted by namespace and name.
	VMIs() []snapshot.VM
	// Record reads a VMI's sources again and returns a replay bundle as JSON. It fails if the VMI is
	// not on this node.
	Record(ctx context.Context, namespace, name string) (json.RawMessage, error)
}

// VMIsAnswer is the response of /v1/vmis. LeftOut counts the VMIs omitted by the size limit.
type VMIsAnswer struct {
	Head
	VMIs    []snapshot.VM `json:"vmis"`
	LeftOut int           `json:"leftOut"`
}

// RecordAnswer is the response of /v1/vmis/record.
type RecordAnswer struct {
	Head
	Bundle json.RawMessage `json:"bundle"`
}

const vmisOff = "vmi.mode is disabled on this agent; set it to report or observe"

func (s *Server) vmis(r *http.Request, head Head) any {
	if s.VMIs == nil {
		return refusal(http.StatusNotFound, vmisOff)
	}
	namespace, name := r.FormValue("namespace"), r.FormValue("name")
	a := VMIsAnswer{Head: head, VMIs: []snapshot.VM{}}
	a.LeftOut = fill(s, &a.VMIs, s.VMIs.VMIs(), func(vm *snapshot.VM) bool {
		return (namespace == "" || vm.Namespace == namespace) && (name == "" || vm.Name == name)
	})
	return a
}

func (s *Server) record(r *http.Request, head Head) any {
	if s.VMIs == nil {
		return refusal(http.StatusNotFound, vmisOff)
	}
	ctx, cancel := context.WithTimeout(r.Context(), explainTimeout)
	defer cancel()
	bundle, err := s.VMIs.Record(ctx, r.FormValue("namespace"), r.FormValue("name"))
	if err != nil {
		return refusal(http.StatusNotFound, err.Error())
	}
	return RecordAnswer{Head: head, Bundle: bundle}
}

// VMIs lists VMIs. An empty namespace or name matches all.
func (c *Client) VMIs(ctx context.Context, namespace, name string) (*VMIsAnswer, error) {
	return get[VMIsAnswer](ctx, c, "/v1/vmis", url.Values{"namespace": {namespace}, "name": {name}})
}

// RecordVMI fetches a replay bundle.
func (c *Client) RecordVMI(ctx context.Context, namespace, name string) (json.RawMessage, error) {
	a, err := get[RecordAnswer](ctx, c, "/v1/vmis/record", url.Values{"namespace": {namespace}, "name": {name}})
	return a.Bundle, err
}
