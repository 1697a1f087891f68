// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// mover is a Source that implements DeviceMover.
type mover struct {
	source
	names map[string][]string // by pod UID
	err   error
	asked *[]protocol.HandoverRequest
}

func (m mover) Prepared(podUID string) ([]string, error) {
	if podUID == "u1" && m.names == nil {
		return nil, m.err
	}
	return m.names[podUID], nil
}

func (m mover) Handover(_ context.Context, req protocol.HandoverRequest) error {
	*m.asked = append(*m.asked, req)
	return m.err
}

func (m mover) open(*netconf.Conf) (Source, error) { return m, nil }

// Claimed devices reserve their interface names, and only pods that have some request a handover.
func TestAnswerReserves(t *testing.T) {
	neta := map[plan.NADRef]plan.NAD{{Namespace: "default", Name: "neta"}: {Found: true, Config: `{"cniVersion":"1.0.0","type":"pb"}`}}
	for name, c := range map[string]struct {
		names    []string
		handover bool
		text     string // substring of the error
	}{
		"none":      {},
		"another":   {names: []string{"sriov0"}, handover: true},
		"the NAD's": {names: []string{"net1"}, text: "net1"},
	} {
		req := planRequest(webArgs)
		h := mover{pods: networks("u1", "neta@net1"), nads: neta, names: map[string][]string{"u1": c.names}}
		res := Handle(t.Context(), protocol.Request{Verb: protocol.VerbPlan, Plan: &req}, h.open, nil)
		switch {
		case c.text != "":
			if res.Error == nil || res.Error.Code != uint(cnierr.Config) || !strings.Contains(res.Error.Msg, c.text) {
				t.Errorf("%s: error %+v", name, res.Error)
			}
		case res.Error != nil || res.Plan == nil || res.Handover != c.handover:
			t.Errorf("%s: answer %+v, error %+v", name, res, res.Error)
		}
	}
}

// While the pod's devices are unknown, the error has code 11.
func TestAnswerNotKnownYet(t *testing.T) {
	req := planRequest(webArgs)
	h := mover{pods: networks("u1", ""), err: errors.New("not read yet")}
	res := Handle(t.Context(), protocol.Request{Verb: protocol.VerbPlan, Plan: &req}, h.open, nil)
	require.NotNil(t, res.Error)
	assert.EqualValues(t, cnierr.TryLater, res.Error.Code)
	assert.Contains(t, res.Error.Msg, "not read yet")
	assert.Nil(t, res.Plan)
}

func TestHandleHandover(t *testing.T) {
	body := protocol.HandoverRequest{Conf: planRequest(webArgs).Conf, PodUID: "u1"}
	req := protocol.Request{Verb: protocol.VerbHandover, Handover: &body}
	h := mover{asked: new([]protocol.HandoverRequest)}
	if res := Handle(t.Context(), req, h.open, nil); !res.Done || len(*h.asked) != 1 || (*h.asked)[0].PodUID != "u1" {
		t.Errorf("answer %+v, asked %+v", res, *h.asked)
	}
	h.err = cnierr.New(cnierr.Config, "device d", "", "podIfName is taken")
	if res := Handle(t.Context(), req, h.open, nil); res.Done || res.Error == nil || res.Error.Code != uint(cnierr.Config) {
		t.Errorf("answer %+v", res)
	}
	none := func(*netconf.Conf) (Source, error) { return source{}, nil }
	if res := Handle(t.Context(), req, none, nil); res.Done || res.Error == nil || res.Error.Code != uint(cnierr.Internal) {
		t.Errorf("answer %+v", res)
	}
}
