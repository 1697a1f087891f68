// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/cni/plan"
	"github.com/weftnet/weft/internal/cni/protocol"
	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/kubetest"
)

// TestStatus covers API failures and concurrent writers during the status patch.
func TestStatus(t *testing.T) {
	theirs := `{"name":"other/hot","interface":"hot0","x":9007199254740993}`
	for name, c := range map[string]struct {
		fault   kubetest.Fault // applied to the patch
		change  func(*kubetest.Server)
		timeout time.Duration
		code    cnierr.Code
		text    string
		status  []string
		patches int // 0 = more than one
	}{
		"nothing":        {status: own, patches: 1},
		"a conflict":     {fault: kubetest.Fault{Status: 409, Times: 3}, status: own, patches: 4},
		"a lost race":    {fault: kubetest.Fault{Status: 422, Times: 2}, status: own, patches: 3},
		"unavailable":    {fault: kubetest.Fault{Status: 503, Times: 2}, status: own, patches: 3},
		"a busy server":  {fault: kubetest.Fault{Status: 429, RetryAfter: 1, Times: 1}, status: own, patches: 2},
		"a lost answer":  {fault: kubetest.Fault{DropAfter: true, Times: 1}, status: own},
		"conflicts only": {fault: kubetest.Fault{Status: 409}, timeout: short, code: cnierr.TryLater, text: "pod default/web: annotation k8s.v1.cni.cncf.io/network-status: timed out retrying the patch; last error: patch pod default/web at "},
		"a refusal":      {fault: kubetest.Fault{Status: 422}, code: cnierr.TryLater, text: "annotation k8s.v1.cni.cncf.io/network-status: patch pod default/web at ", patches: 3},
		"forbidden":      {fault: kubetest.Fault{Status: 403}, code: cnierr.TryLater, text: "server returned 403 Forbidden", patches: 1},
		"a hang":         {fault: kubetest.Fault{Hang: true}, timeout: short, code: cnierr.TryLater, text: "pod default/web: annotation k8s.v1.cni.cncf.io/network-status: patch pod default/web at ", patches: 1},
		"a pod that is gone": {
			change: func(s *kubetest.Server) { s.Delete("pods", "default", "web") }, code: cnierr.TryLater, text: "pod default/web: annotation k8s.v1.cni.cncf.io/network-status: patch pod default/web at ", patches: 1,
		},
		"a recreated pod": {
			change: func(s *kubetest.Server) { s.Apply(strings.Replace(pod("web", ""), "u1", "u2", 1)) },
			code:   cnierr.TryLater, text: `pod default/web: metadata.uid: is "u2", but the sandbox belongs to "u1"`, patches: 1,
		},
		"another writer": {
			change: func(s *kubetest.Server) { s.Annotate("default", "web", plan.StatusAnnotation, "["+theirs+"]") },
			status: append(append([]string{}, own...), "other/hot hot0  false"), patches: 2,
		},
		"another writer, long ago, and an earlier sandbox": {
			change: func(s *kubetest.Server) {
				s.Annotate("default", "web", plan.StatusAnnotation, `[{"name":"old","interface":"eth0","default":true},{"name":"default/neta"},`+theirs+`]`)
			},
			status: append(append([]string{}, own...), "other/hot hot0  false"), patches: 2,
		},
		"another annotation": {
			change: func(s *kubetest.Server) { s.Annotate("default", "web", "mine", "x") }, status: own, patches: 1,
		},
		"nonsense": {
			change: func(s *kubetest.Server) { s.Annotate("default", "web", plan.StatusAnnotation, "{nonsense") }, status: own, patches: 2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := kubetest.New(t)
			s.Apply(nads + "---\n" + pod("web", "neta"))
			run := start(t, s, s.Kubeconfig(nil), nil)
			p, err := run.plan("web", long)
			if err != nil {
				t.Fatal(err)
			}

			if c.change != nil {
				c.change(s)
			}
			c.fault.Verb = "patch"
			s.Inject(c.fault)
			timeout := long
			if c.timeout > 0 {
				timeout = c.timeout
			}

			err = run.report(p, timeout, nil)

			if c.code != 0 {
				wantError(t, err, c.code, c.text)
			} else if err != nil {
				t.Error(err)
			}
			if c.code != 0 {
				run.end()
				if events := s.Events("default"); len(events) > 0 {
					t.Errorf("a failed status write emitted %+v", events)
				}
			}
			if d := cmp.Diff(c.status, status(t, s, "web")); d != "" {
				t.Error(d)
			}
			if n := s.Count("patch", "pods"); n != c.patches && (c.patches != 0 || n < 2) {
				t.Errorf("%d patches, want %d", n, c.patches)
			}
		})
	}
}

// The patch works on a pod without annotations, and repeating the report writes nothing.
func TestStatusOfABarePod(t *testing.T) {
	s := kubetest.New(t)
	s.Apply("kind: Pod\nmetadata: {name: web, uid: u1}\n")
	c := start(t, s, s.Kubeconfig(nil), nil)
	p, err := c.plan("web", long)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := c.report(p, long, nil); err != nil {
			t.Fatal(err)
		}
	}
	if d := cmp.Diff(own[:1], status(t, s, "web")); d != "" || s.Count("patch", "pods") != 1 || s.Count("get", "pods") != 1 {
		t.Errorf("%s requests %q", d, verbs(s))
	}
}

func TestEvents(t *testing.T) {
	event := func(reason, message string) []kubetest.Event {
		return []kubetest.Event{{Type: "Warning", Reason: reason, Message: message, Pod: "web", UID: "u1", Component: "weft"}}
	}
	const annotation = "pod default/web: annotation k8s.v1.cni.cncf.io/networks"

	for name, c := range map[string]struct {
		networks string
		failed   *protocol.Error
		want     []kubetest.Event
	}{
		"success": {"neta", nil, []kubetest.Event{
			{Type: "Normal", Reason: "AddedInterface", Message: "Add eth0 [10.0.0.2/24] from defnet", Pod: "web", UID: "u1", Component: "weft"},
			{Type: "Normal", Reason: "AddedInterface", Message: "Add net1 [10.1.0.2/24] from default/neta", Pod: "web", UID: "u1", Component: "weft"},
		}},
		"a NAD that is not there": {"nowhere", nil, event("NoNetworkFound",
			annotation+`[0]: NetworkAttachmentDefinition "default/nowhere" does not exist`)},
		"isolation": {"other/netb", nil, event("InvalidNetworks", annotation+
			`[0]: namespaceIsolation forbids pods in namespace "default" to use networks in "other"; add that namespace to globalNamespaces (now "default") or use a network in the pod's namespace`)},
		"a failed delegate": {
			"neta", &protocol.Error{Code: uint(cnierr.TryLater), Msg: "network default/neta:\nno addresses left", Details: strings.Repeat("x", 4000)},
			event("FailedAddInterface", "network default/neta: no addresses left; "+strings.Repeat("x", 1024-3-len("network default/neta: no addresses left; "))+"…"),
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := kubetest.New(t)
			s.Apply(nads + "---\n" + pod("web", c.networks))

			for attempt := 1; attempt <= 2; attempt++ { // a retry must not duplicate events
				run := start(t, s, s.Kubeconfig(nil), map[string]any{"namespaceIsolation": true})
				p, err := run.plan("web", long)
				if err == nil {
					err = run.report(p, long, c.failed)
				}
				if (err == nil) != (c.networks == "neta") {
					t.Errorf("error %v", err)
				}
				eventually.True(t, "the events", func() bool {
					return s.Count("create", "events") >= attempt*len(c.want) && len(s.Events("default")) >= len(c.want)
				})
				run.end()
			}

			got := s.Events("default")
			slices.SortFunc(got, func(a, b kubetest.Event) int { return strings.Compare(a.Message, b.Message) })
			if d := cmp.Diff(c.want, got); d != "" {
				t.Error(d)
			}
			if c.failed != nil && s.Count("patch", "") != 0 {
				t.Errorf("requests %q", verbs(s))
			}
		})
	}
}

func TestAnnotationEvents(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(nads + "---\n" + pod("web", `{"name":"neta"}`) + "---\n" + pod("odd", `[{"name":"neta","colour":"red"}]`))
	run := start(t, s, s.Kubeconfig(nil), nil)
	_, err := run.plan("web", long)
	wantError(t, err, cnierr.Config, "annotation k8s.v1.cni.cncf.io/networks")
	eventually.True(t, "the first event", func() bool { return len(s.Events("default")) > 0 })
	run = start(t, s, s.Kubeconfig(nil), nil)
	_, oddErr := run.plan("odd", long)
	assert.NoError(t, oddErr)
	eventually.True(t, "the second event", func() bool { return len(s.Events("default")) > 1 })
	got := s.Events("default")
	require.Len(t, got, 2)
	assert.Equal(t, "InvalidNetworks", got[0].Reason)
	assert.Equal(t, "web", got[0].Pod)
	assert.ErrorContains(t, err, got[0].Message)
	assert.Equal(t, "QuestionableNetworks", got[1].Reason)
	assert.Equal(t, "odd", got[1].Pod)
	assert.Contains(t, got[1].Message, "colour")
}

// The response must not wait for its event: short is less than the event timeout.
func TestEventFailuresDoNotBlock(t *testing.T) {
	for name, f := range map[string]kubetest.Fault{"hang": {Hang: true}, "forbidden": {Status: 403}, "unavailable": {Status: 503}} {
		t.Run(name, func(t *testing.T) {
			s := kubetest.New(t)
			s.Apply(pod("web", "nowhere"))
			f.Resource = "events"
			s.Inject(f)
			run := start(t, s, s.Kubeconfig(nil), nil)
			_, err := run.plan("web", short)
			wantError(t, err, cnierr.Config, "does not exist")
			eventually.True(t, "the event request", func() bool { return s.Count("create", "events") > 0 })
			run.end()
			if s.Count("create", "events") != 1 {
				t.Errorf("requests %q", verbs(s))
			}
		})
	}
}
