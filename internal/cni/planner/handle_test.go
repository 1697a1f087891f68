// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// reporter is a Source that records events.
type reporter struct {
	source
	events *[]Event
}

func newReporter(src source) reporter { return reporter{src, new([]Event)} }

func (r reporter) Annotate(context.Context, PodRef, string, func(string) string) error {
	return cnierr.New(cnierr.Internal, "test", "", "a plan annotates nothing")
}

func (r reporter) Emit(_ PodRef, e Event) { *r.events = append(*r.events, e) }

func (r reporter) open(*netconf.Conf) (Source, error) { return r, nil }

// A report gets nearly all of the remaining time, and fails if the planner has no report handler.
func TestHandleReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req := protocol.Request{Verb: protocol.VerbReport, TimeoutMS: 10_000, Report: &protocol.ReportRequest{PodName: "web"}}
		var left time.Duration
		res := Handle(t.Context(), req, nil, func(ctx context.Context, r protocol.ReportRequest, _ Open) protocol.Response {
			d, _ := ctx.Deadline()
			left = time.Until(d)
			return protocol.Response{Done: r.PodName == "web"}
		})
		if !res.Done || left < 5*time.Second || left > 9500*time.Millisecond {
			t.Errorf("answer %+v with %v left", res, left)
		}
		res = Handle(t.Context(), req, nil, nil)
		want := protocol.Error{Code: uint(cnierr.Internal), Msg: `planner: cannot write network-status without an API server; this is a bug in Weft, please report it`}
		if res.Done || !reflect.DeepEqual(res.Error, &want) {
			t.Errorf("answer %+v", res.Error)
		}
	})
}

// Only errors and warnings about the pod become events.
func TestAnswerEvents(t *testing.T) {
	neta := map[plan.NADRef]plan.NAD{{Namespace: "default", Name: "neta"}: {Found: true, Config: `{"cniVersion":"1.0.0","type":"pb"}`}}
	// Lint warns about host-local, the misspelt key and both routes.
	const advised = `{"cniVersion":"1.0.0","type":"macvlan","mastre":"eth1","ipam":{"type":"host-local","subnet":"192.0.2.0/24",
		"gateway":"192.0.2.1","routes":[{"dst":"0.0.0.0/0"},{"dst":"198.51.100.0/24"}]}}`
	lans := map[plan.NADRef]plan.NAD{{Namespace: "default", Name: "a"}: {Found: true, Config: advised}, {Namespace: "default", Name: "b"}: {Found: true, Config: advised}}

	for name, c := range map[string]struct {
		src    source
		reason string // empty if no event is expected
	}{
		"all is well":    {source{pods: networks("u1", "neta"), nads: neta}, ""},
		"advice on NADs": {source{pods: networks("u1", "a,b"), nads: lans}, ""},
		"no NAD":         {source{pods: networks("u1", "netz")}, "NoNetworkFound"},
		"no annotation":  {source{pods: networks("u1", "{}")}, "InvalidNetworks"},
		"odd":            {source{pods: networks("u1", `[{"name":"neta","x":1}]`), nads: neta}, "QuestionableNetworks"},
		"another pod":    {source{pods: networks("u2", "neta"), nads: neta}, ""},
		"no pod":         {source{}, ""},
		"source is down": {source{pods: networks("u1", "neta"), nadErr: cnierr.New(cnierr.TryLater, "x", "", "y")}, ""},
	} {
		r := newReporter(c.src)
		req := planRequest(webArgs)
		res := Handle(t.Context(), protocol.Request{Verb: protocol.VerbPlan, Plan: &req}, r.open, nil)

		if res.Report != (res.Plan != nil) {
			t.Errorf("%s: wants a report: %v", name, res.Report)
		}
		var reason string
		if len(*r.events) == 1 {
			reason = (*r.events)[0].Reason
		}
		if reason != c.reason || len(*r.events) > 1 {
			t.Errorf("%s: events %+v, want %q", name, *r.events, c.reason)
		}
	}

	r := newReporter(source{})
	req := planRequest("FOO=bar") // no pod, so no report
	if res := Handle(t.Context(), protocol.Request{Verb: protocol.VerbPlan, Plan: &req}, r.open, nil); res.Plan == nil || res.Report {
		t.Errorf("answer %+v", res)
	}
}
