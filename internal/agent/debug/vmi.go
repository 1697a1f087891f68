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

// ServeVMIs enables the VMI routes. Call it before Run.
func (s *Server) ServeVMIs(v VMIView) { s.vms = v }

const vmisOff = "vmi.mode is disabled on this agent; set it to report or observe"

func (s *Server) vmis(w http.ResponseWriter, r *http.Request) {
	if s.vms == nil {
		s.refuse(w, http.StatusNotFound, vmisOff)
		return
	}
	namespace, name := r.FormValue("namespace"), r.FormValue("name")
	a := VMIsAnswer{Head: s.head(s.view.Node().Name), VMIs: []snapshot.VM{}}
	budget := s.limit - margin
	for _, m := range s.vms.VMIs() {
		if namespace != "" && m.Namespace != namespace || name != "" && m.Name != name {
			continue
		}
		if budget -= size(m); budget < 0 {
			a.LeftOut++
			continue
		}
		a.VMIs = append(a.VMIs, m)
	}
	s.answer(w, a)
}

func (s *Server) record(w http.ResponseWriter, r *http.Request) {
	if s.vms == nil {
		s.refuse(w, http.StatusNotFound, vmisOff)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), explainTimeout)
	defer cancel()
	bundle, err := s.vms.Record(ctx, r.FormValue("namespace"), r.FormValue("name"))
	if err != nil {
		s.refuse(w, http.StatusNotFound, err.Error())
		return
	}
	s.answer(w, RecordAnswer{Head: s.head(s.view.Node().Name), Bundle: bundle})
}

// VMIs lists VMIs. An empty namespace or name matches all.
func (c *Client) VMIs(ctx context.Context, namespace, name string) (*VMIsAnswer, error) {
	var a VMIsAnswer
	return &a, c.get(ctx, "/v1/vmis", url.Values{"namespace": {namespace}, "name": {name}}, &a, &a.Head)
}

// RecordVMI fetches a replay bundle.
func (c *Client) RecordVMI(ctx context.Context, namespace, name string) (json.RawMessage, error) {
	var a RecordAnswer
	err := c.get(ctx, "/v1/vmis/record", url.Values{"namespace": {namespace}, "name": {name}}, &a, &a.Head)
	return a.Bundle, err
}
