// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/netconf"
	"github.com/weftnet/weft/internal/cni/netstatus"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/planner"
	"github.com/weftnet/weft/internal/cni/protocol"
)

// reporter is a planner.Reporter that records its calls.
type reporter struct {
	planner.Source
	annotation *string
	events     *[]planner.Event
	deadline   *time.Duration
	err        error
}

func newReporter() reporter {
	return reporter{annotation: new(string), events: new([]planner.Event), deadline: new(time.Duration)}
}

func (r reporter) Annotate(ctx context.Context, pod planner.PodRef, annotation string, value func(string) string) error {
	if pod != (planner.PodRef{Namespace: "default", Name: "web", UID: "u1"}) || annotation != plan.StatusAnnotation {
		return cnierr.New(cnierr.Internal, "test", "", "annotates %s of %+v", annotation, pod)
	}
	if d, ok := ctx.Deadline(); ok {
		*r.deadline = time.Until(d)
	}
	*r.annotation = value(*r.annotation)
	return r.err
}

func (r reporter) Emit(_ planner.PodRef, e planner.Event) { *r.events = append(*r.events, e) }

func (r reporter) open(*netconf.Conf) (planner.Source, error) { return r, nil }

var made = []protocol.ReportAttachment{
	{Network: "defnet", IfName: "eth0", Default: true, CNIVersion: "1.0.0", Result: []byte(
		`{"cniVersion":"1.0.0","interfaces":[{"name":"eth0","sandbox":"/n"}],"ips":[{"address":"10.1.0.2/24","interface":0}]}`)},
	{Network: "default/neta", IfName: "net1", CNIVersion: "1.0.0", DeviceInfo: json.RawMessage(`{"type":"pci","n":9007199254740993}`)},
}

const ownStatus = `[
    {
        "name": "defnet",
        "interface": "eth0",
        "ips": [
            "10.1.0.2"
        ],
        "default": true
    },
    {
        "name": "default/neta",
        "device-info": {
            "type": "pci",
            "n": 9007199254740993
        }
    }
]`

func report1(errorOf *protocol.Error, attachments ...protocol.ReportAttachment) protocol.Request {
	return protocol.Request{Verb: protocol.VerbReport, TimeoutMS: 10_000, Report: &protocol.ReportRequest{
		Conf:         []byte(`{"cniVersion":"1.0.0","name":"m","type":"weft-cni","delegates":[{"cniVersion":"1.0.0","name":"defnet","type":"pa"}]}`),
		PodNamespace: "default",
		PodName:      "web",
		PodUID:       "u1",
		Attachments:  attachments,
		Error:        errorOf,
	}}
}

func TestReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReporter()
		if d := cmp.Diff(protocol.Response{Done: true}, planner.Handle(t.Context(), report1(nil, made...), r.open, Answer)); d != "" {
			t.Fatal(d)
		}
		if d := cmp.Diff(ownStatus, *r.annotation); d != "" {
			t.Error(d)
		}
		added := planner.Event{Reason: "AddedInterface", Message: "Add eth0 [10.1.0.2/24] from defnet", Detail: cause.Detail{Network: "defnet", Interface: "eth0"}}
		if *r.deadline < 5*time.Second || *r.deadline > 9500*time.Millisecond || !cmp.Equal(*r.events, []planner.Event{added}) {
			t.Errorf("timeout %v, events %+v", *r.deadline, *r.events)
		}
		*r.events = nil
		if res := planner.Handle(t.Context(), report1(&protocol.Error{Code: uint(cnierr.Config), Msg: "a\nb", Details: "c"}), r.open, Answer); !res.Done {
			t.Errorf("answer %+v", res.Error)
		}
		if d := cmp.Diff([]planner.Event{{Reason: "FailedAddInterface", Message: "a b; c"}}, *r.events); d != "" {
			t.Error(d)
		}
	})
}

func TestReportRefusals(t *testing.T) {
	broken := made[0]
	broken.Result = []byte(`{"cniVersion":"9.9"}`)
	noPod := report1(nil)
	noPod.Report.PodName = ""
	noConf := report1(nil)
	noConf.Report.Conf = nil
	later := newReporter()
	later.err = cnierr.New(cnierr.TryLater, "pod default/web", "", "is gone")
	for name, c := range map[string]struct {
		req  protocol.Request
		src  planner.Source
		code cnierr.Code
		msg  string // empty matches any message
	}{
		"unknown result version": {report1(nil, broken), newReporter(), cnierr.Result, ""},
		"no pod":                 {noPod, newReporter(), cnierr.Internal, "report: pod name or namespace is missing"},
		"no conf":                {noConf, newReporter(), cnierr.Config, ""},
		"a source of plans only": {report1(nil), plansOnly{}, cnierr.Internal, "configuration m: cannot report pod status without an API server"},
		"a write that fails":     {report1(nil, made...), later, cnierr.TryLater, "cannot write network-status: pod default/web: is gone"},
	} {
		res := planner.Handle(t.Context(), c.req, func(*netconf.Conf) (planner.Source, error) { return c.src, nil }, Answer)
		assert.False(t, res.Done, name)
		require.NotNil(t, res.Error, name)
		assert.Equal(t, uint(c.code), res.Error.Code, name)
		if c.msg != "" {
			assert.Equal(t, c.msg, res.Error.Msg, name)
		}
	}
}

// plansOnly is a Source that is not a Reporter.
type plansOnly struct{ planner.Source }

func TestMergeStatus(t *testing.T) {
	own := []netstatus.Entry{{Name: "defnet", Interface: "eth0", Default: true}, {Name: "default/neta", Interface: "extra0"}}
	attachments := []protocol.ReportAttachment{{Network: "defnet", IfName: "eth0"}, {Network: "default/neta", IfName: "net1"}}
	alone := netstatus.Encode(own)
	kept := func(raw ...string) string {
		all := []json.RawMessage{}
		for _, e := range own {
			b, _ := json.Marshal(e)
			all = append(all, b)
		}
		for _, s := range raw {
			all = append(all, json.RawMessage(s))
		}
		b, _ := json.MarshalIndent(all, "", "    ")
		return string(b)
	}
	const hot = `{"name": "x/hot", "interface": "hot0", "n": 9007199254740993, "z": [1.50]}`

	for name, c := range map[string]struct{ old, want string }{
		"nothing":                      {"", alone},
		"ours":                         {alone, alone},
		"another's":                    {"[" + hot + "]", kept(hot)},
		"another's without interface":  {`[{"name":"x/hot"},` + hot + `]`, kept(`{"name":"x/hot"}`, hot)},
		"our network, older interface": {`[{"name":"default/neta","interface":"net7"}]`, alone},
		"our interface, older network": {`[{"name":"old","interface":"net1"},{"name":"old","interface":"extra0"}]`, alone},
		"no names":                     {`[{"interface":"x0"},7,null,"x",[]]`, alone},
		"an object":                    {`{"name":"x/hot"}`, alone},
		"nonsense":                     {"[{", alone},
		"null":                         {"null", alone},
	} {
		status := statusOf(attachments, own)
		got := status.Merge(c.old)
		if got != c.want {
			t.Errorf("%s: got %s\nwant %s", name, got, c.want)
		}
		if again := status.Merge(got); again != got || !status.In(got) {
			t.Errorf("%s: a second merge gives %s", name, again)
		}
		if status.In(c.old) != (c.old == got) {
			t.Errorf("%s: in the old value: %v", name, status.In(c.old))
		}
	}
}

func TestStatusIn(t *testing.T) {
	status := statusOf([]protocol.ReportAttachment{{Network: "defnet", IfName: "eth0"}, {Network: "default/neta", IfName: "net1"}},
		[]netstatus.Entry{{Name: "defnet", Interface: "eth0", Default: true}, {Name: "default/neta", DeviceInfo: json.RawMessage(`{"n":9007199254740993}`)}})
	const eth0, net1, hot = `{"name":"defnet","interface":"eth0","default":true}`, `{"name":"default/neta","device-info":{"n":9007199254740993}}`, `{"name":"x/hot"}`
	for annotation, want := range map[string]bool{
		"[" + eth0 + "," + net1 + "]":                                          true,
		`[{"default": true,"interface":"eth0", "name":"defnet"},` + net1 + "]": true,
		"[" + hot + "," + eth0 + "," + hot + "," + net1 + "]":                  true,
		"[" + net1 + "," + eth0 + "]":                                          false,
		"[" + eth0 + "," + net1 + "," + net1 + "]":                             false,
		"[" + eth0 + "]":                false,
		"[" + eth0 + "," + net1 + ",7]": false,
		"[" + eth0 + `,{"name":"default/neta","device-info":{"n":9007199254740992}}]`:         false,
		"[" + eth0 + `,{"name":"default/neta","mtu":1,"device-info":{"n":9007199254740993}}]`: false,
		"[" + eth0 + "," + net1 + `,{"name":"older","interface":"net1"}]`:                     false,
		"":     false,
		"null": false,
		"[]":   false,
	} {
		if status.In(annotation) != want {
			t.Errorf("in %s: %v", annotation, !want)
		}
		if merged := status.Merge(annotation); !status.In(merged) || want && merged != annotation {
			t.Errorf("%s becomes %s", annotation, merged)
		}
	}
	if none := statusOf(nil, nil); none.In("") || !none.In("[]") || none.Merge("") != "[]" {
		t.Error("an empty status must be an empty list")
	}
}

// Entries of earlier sandboxes are removed by network and interface. Withdrawn changes nothing else.
func TestStatusOfEarlierSandboxes(t *testing.T) {
	attached := []protocol.ReportAttachment{
		{Network: "default/netb", IfName: "net2", CNIVersion: "1.0.0", Result: []byte(`{"cniVersion":"1.0.0","interfaces":[{"name":"in0","sandbox":"/n"},{"name":"in1","sandbox":"/n"}]}`)},
		{Network: "default/netc", IfName: "net3", CNIVersion: "1.0.0", Result: []byte("nonsense")},
	}
	gone := NamesOf(attached)
	want := []Name{{"default/netb", "net2"}, {"default/netb", "in0"}, {"default/netb", "in1"}, {"default/netc", "net3"}}
	if d := cmp.Diff(want, gone); d != "" {
		t.Fatal(d)
	}

	own, err := StatusOf([]protocol.ReportAttachment{{Network: "default/neta", IfName: "net1"}})
	if err != nil {
		t.Fatal(err)
	}
	const neta, old = `{"name":"default/neta"}`, `{"name":"default/netb","interface":"in1"},{"name":"default/netc","interface":"net3"}`
	const others = `{"name":"default/netb","interface":"hot0"},{"name":"x/hot","interface":"in1"}`

	for name, c := range map[string]struct {
		status    *Status
		old, want string
	}{
		"a later sandbox":          {own.RemovingEntries(gone), "[" + old + "," + others + "]", "[" + neta + "," + others + "]"},
		"none":                     {Withdrawn(gone), "[" + old + "," + others + "]", "[" + others + "]"},
		"none, and none but those": {Withdrawn(gone), "[" + old + "]", "[]"},
		"none, nothing to do":      {Withdrawn(gone), "[" + others + ",7]", "[" + others + ",7]"},
		"none, no annotation":      {Withdrawn(gone), "", ""},
		"none, nonsense":           {Withdrawn(gone), "[{", "[{"},
	} {
		got := c.status.Merge(c.old)
		if d := cmp.Diff(decoded([]byte(c.want)), decoded([]byte(got))); d != "" || c.want == c.old && got != c.old {
			t.Errorf("%s: got %s: %s", name, got, d)
		}
		if !c.status.In(got) || c.status.In(c.old) != (c.old == got) {
			t.Errorf("%s: in %s: %v, in the old value: %v", name, got, c.status.In(got), c.status.In(c.old))
		}
	}
}

// Merge is idempotent and keeps other writers' entries, for any old value.
func FuzzMerge(f *testing.F) {
	status := statusOf([]protocol.ReportAttachment{{Network: "defnet", IfName: "eth0"}}, []netstatus.Entry{{Name: "defnet", Interface: "eth0", Default: true}})
	for _, old := range []string{"", "[]", "[{", `[{"name":"x"},7,{"name":"defnet"},{"interface":"eth0","name":"y"}]`} {
		f.Add(old)
	}
	f.Fuzz(func(t *testing.T, old string) {
		merged := status.Merge(old)
		if !status.In(merged) || status.Merge(merged) != merged {
			t.Errorf("%q becomes %q", old, merged)
		}
		_, before, _ := status.split(old)
		_, after, _ := status.split(merged)
		if len(before) != len(after) {
			t.Errorf("%q becomes %q: others' entries", old, merged)
		}
	})
}
