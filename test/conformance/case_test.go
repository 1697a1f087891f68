// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package conformance_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cni/cnierr"
	"github.com/weftnet/weft/internal/host/kernel"
	. "github.com/weftnet/weft/test/conformance"
)

// testCase overrides parts of the Rig and lists CNI calls with their expected outcomes.
type testCase struct {
	number  string
	variant string
	only    Mode // "" = both

	conf      string            // JSON members to set in the configuration
	nads      map[string]string // "ns/name" to spec.config
	resources map[string]string // their resourceName annotations
	files     map[string]string // below $DIR
	objects   string            // other API objects, as YAML
	networks  *string           // the annotation, nil = none
	def       *string           // the default-network annotation, nil = none
	notes     map[string]string // other pod annotations
	namespace string            // of the pod, "" = default
	name      string            // of the pod, "" = pod-a
	pod       string            // other pod fields, as JSON
	noPod     bool
	routes    bool // use podNamespace as $DIR/netns

	steps []step
	// multus describes how Multus differs, if it does.
	multus string
}

// step is one CNI call and its expected outcome. Empty expectations are not checked.
type step struct {
	do   string // describes act
	act  func(r *Rig)
	verb string
	env  []string

	code  cnierr.Code // CNI error code; 0 for success
	words []string    // substrings of the error
	calls []string    // delegate calls, such as "pa ADD eth0"
	// gets maps a delegate input, such as "pb ADD net1 runtimeConfig", to its JSON, or "" if absent.
	gets     map[string]string
	prints   string // result on stdout
	status   string // network-status (API server only)
	warn     string // substring of stderr
	event    string // reason of the only warning event (API server only)
	defaults []string
	timesOut bool // the number of requests depends on timing
	again    bool // requests may be repeated
	requests *[]string
	also     func(t *testing.T, r *Rig, o Outcome)
}

// add expects a successful ADD with these delegate calls.
func add(calls ...string) step { return step{verb: "ADD", calls: calls} }

// refused expects an ADD to fail with code 7 before any plugin runs.
func refused(words ...string) step {
	return step{verb: "ADD", code: cnierr.Config, words: words, calls: []string{}}
}

func (c testCase) title() string { return strings.TrimSpace(c.number + " " + c.variant) }

// prepare builds the case's Rig.
func (c testCase) prepare(t *testing.T, mode Mode) *Rig {
	t.Helper()
	r := New(t, mode)
	if c.routes {
		r.Netns = podNamespace(t)
	}
	if c.conf != "" {
		r.Set("{" + c.conf + "}")
	}

	for name, config := range c.nads {
		var notes map[string]string
		if resource, ok := c.resources[name]; ok {
			notes = map[string]string{ResourceAnnotation: resource}
		}
		r.NAD(name, config, notes)
	}
	for path, text := range c.files {
		r.Write(path, r.Expand(text))
	}
	if r.API != nil && c.objects != "" {
		r.API.Apply(c.objects)
	}
	if c.noPod {
		return r
	}

	more := map[string]any{}
	if c.pod != "" {
		if err := json.Unmarshal([]byte(c.pod), &more); err != nil {
			t.Fatal(err)
		}
	}
	notes := maps.Clone(c.notes)
	if notes == nil {
		notes = map[string]string{}
	}
	if c.networks != nil {
		notes[NetworksAnnotation] = *c.networks
	}
	if c.def != nil {
		notes[DefaultAnnotation] = *c.def
	}
	r.Pod(c.podNamespace(), c.podName(), "uid-1", notes, more)
	return r
}

func (c testCase) podNamespace() string { return or(c.namespace, "default") }
func (c testCase) podName() string      { return or(c.name, "pod-a") }

func or(a, b string) string {
	if a != "" {
		return a
	}
	return b
}

// run returns the outcomes of the steps. It repeats the case if an event was lost (see AwaitEvent).
func (c testCase) run(t *testing.T, mode Mode) []string {
	t.Helper()
	for range 5 {
		if outcomes := c.try(t, mode); outcomes != nil {
			return outcomes
		}
	}
	t.Fatal("the expected event never arrived")
	return nil
}

// try returns nil if an expected event did not arrive.
func (c testCase) try(t *testing.T, mode Mode) []string {
	t.Helper()
	r := c.prepare(t, mode)
	var outcomes []string
	for _, s := range c.steps {
		if s.act != nil {
			s.act(r)
		}
		env := append([]string{"CNI_ARGS=" + Args(c.podNamespace(), c.podName(), "uid-1")}, s.env...)
		o := r.Call(s.verb, env...)
		if s.event != "" && r.API != nil && o.Error.Code == s.code && !r.AwaitEvent(&o) {
			return nil
		}
		s.check(t, r, c, o)
		outcomes = append(outcomes, s.describe(t, r, c, o))
	}
	c.undo(t, r)
	return outcomes
}

// undo ends every case with a DEL, which must clean up everything without API requests.
func (c testCase) undo(t *testing.T, r *Rig) {
	t.Helper()
	held := len(r.Left())
	o := r.Call("DEL", "CNI_ARGS="+Args(c.podNamespace(), c.podName(), "uid-1"))
	if o.Status != 0 {
		t.Errorf("DEL at the end: %s", o.Stdout)
	}
	if held > 0 && len(o.Calls) == 0 {
		t.Error("the final DEL called no delegate")
	}
	if len(o.Requests) > 0 {
		t.Errorf("DEL at the end asked the API server: %v", o.Requests)
	}
	if left := r.Left(); len(left) > 0 {
		t.Errorf("left after DEL: %v", left)
	}
}

func (s step) check(t *testing.T, r *Rig, c testCase, o Outcome) {
	t.Helper()
	if o.Error.Code != s.code || o.Status != min(int(s.code), 1) {
		t.Fatalf("%s returned code %d, want %d\n%s\n%s", s.verb, o.Error.Code, s.code, o.Stdout, o.Stderr)
	}
	for _, w := range s.words {
		if text := o.Error.Msg + " " + o.Error.Details; !strings.Contains(text, w) {
			t.Errorf("%s returned %q, which lacks %q", s.verb, text, w)
		}
	}

	if s.calls != nil && !slices.Equal(o.Names(), s.calls) {
		t.Errorf("%s: delegates were called %q, want %q", s.verb, o.Names(), s.calls)
	}
	for what, want := range s.gets {
		if got := given(t, r, o, what); got != want {
			t.Errorf("%s: %s is %s, want %s", s.verb, what, got, want)
		}
	}
	if s.prints != "" {
		if diff := cmp.Diff(compact(s.prints), compact(o.Stdout)); diff != "" {
			t.Errorf("%s prints (-want +got):\n%s", s.verb, diff)
		}
	}
	if !strings.Contains(o.Stderr, s.warn) {
		t.Errorf("%s: stderr %q lacks %q", s.verb, o.Stderr, s.warn)
	}

	if s.defaults != nil {
		if diff := cmp.Diff(s.defaults, defaults(t, r)); diff != "" {
			t.Errorf("%s: default routes (-want +got):\n%s", s.verb, diff)
		}
	}
	if s.verb == "ADD" && s.code != 0 {
		if left := r.Left(); len(left) > 0 {
			t.Errorf("left after the failed ADD: %v", left)
		}
	}
	if r.API != nil {
		s.checkAPI(t, r, c, o)
	}
	if s.also != nil {
		s.also(t, r, o)
	}
}

// checkAPI checks the step's API expectations. By default an ADD reads each object once and patches
// the pod once, and only ADD and STATUS make requests.
func (s step) checkAPI(t *testing.T, r *Rig, c testCase, o Outcome) {
	t.Helper()
	if s.status != "" {
		assert.Equal(t, compact(s.status), c.networkStatus(r), "network-status")
	}
	if s.event != "" {
		require.Len(t, o.Events, 1)
		assert.True(t, strings.HasPrefix(o.Events[0], s.event+": "), "events %q, want one of %s", o.Events, s.event)
	}
	if s.event == "" {
		assert.Empty(t, o.Events)
	}
	if s.timesOut {
		return
	}

	if s.requests != nil {
		assert.Equal(t, *s.requests, o.Requests, s.verb)
		return
	}
	if s.verb != "ADD" && s.verb != "STATUS" {
		assert.Empty(t, o.Requests, "%s asked the API server", s.verb)
	}
	if s.again {
		return
	}
	sorted := slices.Sorted(slices.Values(o.Requests))
	assert.Len(t, slices.Compact(sorted), len(o.Requests), "%s asked twice: %q", s.verb, o.Requests)

	patched := slices.Contains(o.Requests, "patch pods/status "+c.podNamespace()+"/"+c.podName())
	if addsToPod := s.verb == "ADD" && !c.noPod && len(o.Calls) > 0; addsToPod {
		assert.Equal(t, s.code == 0, patched, "want a patch only after a success; ADD with code %d sent %q", s.code, o.Requests)
	}
}

// networkStatus returns the annotation as compact JSON.
func (c testCase) networkStatus(r *Rig) string {
	return compact(r.Plain(r.API.Annotation(c.podNamespace(), c.podName(), StatusAnnotation)))
}

// given returns a delegate's input. In "pb ADD net1 key", key is a configuration key, CNI_ARGS or
// CNI_NETNS.
func given(t *testing.T, r *Rig, o Outcome, what string) string {
	t.Helper()
	at := strings.LastIndexByte(what, ' ')
	i := slices.IndexFunc(o.Calls, func(c Call) bool { return c.String() == what[:at] })
	if i < 0 {
		t.Fatalf("no call %s among %q", what[:at], o.Names())
	}
	c := o.Calls[i]
	switch key := what[at+1:]; key {
	case "CNI_ARGS":
		return c.Args
	case "CNI_NETNS":
		return r.Plain(c.Netns)
	default:
		var conf map[string]json.RawMessage
		if err := json.Unmarshal([]byte(c.Stdin), &conf); err != nil {
			t.Fatal(err)
		}
		return r.Plain(compact(string(conf[key])))
	}
}

// compact removes whitespace from JSON and only trims other text.
func compact(text string) string {
	var b bytes.Buffer
	if json.Compact(&b, []byte(text)) != nil {
		return strings.TrimSpace(text)
	}
	return b.String()
}

// defaults returns the default routes in the rig's namespace.
func defaults(t *testing.T, r *Rig) []string {
	t.Helper()
	n, err := kernel.OpenNetns(r.Netns)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	all := []string{}
	for _, family := range []kernel.Family{kernel.IPv4, kernel.IPv6} {
		routes, err := n.DefaultRoutes(family)
		if err != nil {
			t.Fatal(err)
		}
		for _, route := range routes {
			all = append(all, route.String())
		}
	}
	return all
}

// describe formats a step's outcome for the generated page.
func (s step) describe(t *testing.T, r *Rig, c testCase, o Outcome) string {
	t.Helper()
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }

	if s.code != 0 {
		line("code %d: `%s`", o.Error.Code, o.Error.Msg)
		if o.Error.Details != "" {
			line("details: `%s`", o.Error.Details)
		}
	} else {
		line("success")
	}
	if names := o.Names(); len(names) > 0 {
		line("calls: `%s`", strings.Join(names, "`, `"))
	} else {
		line("no plugin is called")
	}
	for _, what := range slices.Sorted(maps.Keys(s.gets)) {
		line("%s: `%s`", what, or(given(t, r, o, what), "none"))
	}
	if s.code == 0 && s.verb == "ADD" {
		line("prints `%s`", compact(o.Stdout))
	}
	for _, w := range warnings(o) {
		line("warning: `%s`", w)
	}
	for _, d := range s.defaults {
		line("route: `%s`", d)
	}

	if r.API == nil {
		return b.String()
	}
	if s.code == 0 && s.verb == "ADD" && !c.noPod {
		line("network-status: `%s`", c.networkStatus(r))
	}
	for _, e := range o.Events {
		line("event: `%s`", e)
	}
	line("API: %s", requests(s, o))
	return b.String()
}

func requests(s step, o Outcome) string {
	switch {
	case len(o.Requests) == 0:
		return "no request"
	case s.timesOut:
		return "retries until the timeout"
	}
	sorted := slices.Clone(o.Requests)
	slices.SortStableFunc(sorted, func(a, b string) int { return order(a) - order(b) })
	return "`" + strings.Join(sorted, "`, `") + "`"
}

// order sorts events last, because their position varies between runs.
func order(request string) int {
	if strings.HasPrefix(request, "create events") {
		return 1
	}
	return 0
}

// warnings returns the warnings on stderr without their log prefix.
func warnings(o Outcome) []string {
	var all []string
	for line := range strings.Lines(o.Stderr) {
		if _, text, ok := strings.Cut(line, " warning: "); ok {
			all = append(all, strings.TrimSpace(text))
		}
	}
	slices.Sort(all)
	return all
}
