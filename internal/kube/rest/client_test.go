// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/kube/rest"
)

const objects = `
kind: Pod
metadata: {name: web, uid: u1, annotations: {a: "1"}}
spec: {nodeName: n1}
---
kind: Pod
metadata: {name: db, namespace: other, uid: u2}
---
kind: NetworkAttachmentDefinition
metadata: {name: neta}
spec: {config: '{"big":9007199254740993}'}
---
kind: ResourceClaim
metadata: {name: vf}
---
kind: ResourceSlice
metadata: {name: s1}
spec: {driver: d, nodeName: n1}
---
kind: ResourceSlice
metadata: {name: s2}
spec: {driver: d, nodeName: n2}
`

func client(t *testing.T, s *kubetest.Server, edit func(cluster, user map[string]any)) *rest.Client {
	t.Helper()
	cfg, err := rest.Load(s.Kubeconfig(edit))
	if err != nil {
		t.Fatal(err)
	}
	c := rest.New(cfg)
	t.Cleanup(c.Close)
	return c
}

func TestObjects(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(objects)
	c := client(t, s, nil)
	ctx := t.Context()

	pod, err := c.Pod(ctx, "default", "web")
	require.NoError(t, err)
	assert.Equal(t, "u1", pod.Meta.UID)
	assert.Equal(t, "1", pod.Meta.Annotations["a"])
	assert.Contains(t, string(pod.Raw), `"nodeName":"n1"`)

	nad, err := c.NAD(ctx, "default", "neta")
	require.NoError(t, err)
	assert.Contains(t, string(nad.Raw), `9007199254740993`)
	claim, err := c.ResourceClaim(ctx, "default", "vf")
	require.NoError(t, err)
	assert.Contains(t, string(claim), `"name":"vf"`)
	slices, err := c.ResourceSlices(ctx, "d", "n2")
	require.NoError(t, err)
	require.Len(t, slices, 1)
	assert.Contains(t, string(slices[0]), `"name":"s2"`)
	all, err := c.List(ctx, rest.Pods(), "")
	require.NoError(t, err)
	require.Len(t, all, 2)
	assert.Equal(t, "db", all[1].Meta.Name)
	some, err := c.List(ctx, rest.Pods(), "other")
	require.NoError(t, err)
	assert.Len(t, some, 1)

	_, err = c.Pod(ctx, "default", "gone")
	assert.True(t, rest.NotFound(err), "error %v", err)
	assert.EqualError(t, err, "get pod default/gone at "+s.URL()+`: server returned 404 Not Found: pods "gone" not found`)
	for _, name := range []string{"", ".", "..", "a/b", "a%2fb"} {
		_, err := c.Pod(ctx, "default", name)
		assert.ErrorIs(t, err, rest.ErrName, "name %q", name)
		_, err = c.Pod(ctx, name, "web")
		assert.ErrorIs(t, err, rest.ErrName, "namespace %q", name)
	}
}

func TestPatchPod(t *testing.T) {
	s := kubetest.New(t)
	s.Apply(objects)
	c := client(t, s, nil)
	path := rest.Pointer("metadata", "annotations", "x/y~z")
	patch := []rest.Op{{Op: "test", Path: "/metadata/uid", Value: "u1"}, {Op: "test", Path: path}, {Op: "add", Path: path, Value: "v"}}
	if path != "/metadata/annotations/x~1y~0z" {
		t.Errorf("pointer %q", path)
	}
	pod, err := c.PatchPod(t.Context(), "default", "web", "status", patch)
	if err != nil || pod.Meta.Annotations["x/y~z"] != "v" || s.Annotation("default", "web", "x/y~z") != "v" {
		t.Errorf("pod %+v, %v", pod, err)
	}
	if _, err := c.PatchPod(t.Context(), "default", "web", "status", patch); rest.Code(err) != 422 {
		t.Errorf("error %v", err)
	}
}

func TestCreateEvent(t *testing.T) {
	s := kubetest.New(t)
	c := client(t, s, nil)
	e := &rest.Event{
		About:   rest.PodReference("default", "web", "u1"),
		Type:    "Warning",
		Reason:  "R",
		Message: strings.Repeat("x", 2000),
		Time:    time.Now(),
		Detail:  cause.Detail{Cause: cause.HostLinkDown, Network: "default/lan"},
	}
	clusterScoped := &rest.Event{About: rest.Reference{Name: strings.Repeat("n", 253)}, Time: time.Now()}
	for _, e := range []*rest.Event{e, e, clusterScoped} {
		if err := c.CreateEvent(t.Context(), e); err != nil || len(e.Name()) > 253 {
			t.Errorf("event %s: %v", e.Name(), err)
		}
	}
	want := kubetest.Event{Type: "Warning", Reason: "R", Message: e.Message[:1024], Pod: "web", UID: "u1", Component: "weft"}
	if got := s.Events("default"); len(got) != 2 || got[0] != want {
		t.Errorf("got the events %+v, want %+v once, and one about the cluster-scoped object", got, want)
	}
	stored, err := c.Find(t.Context(), rest.Query{Resource: rest.Events(), Namespace: "default", Fields: "involvedObject.uid=u1"})
	if err != nil || len(stored) != 1 || cause.FromAnnotations(stored[0].Meta.Annotations) != e.Detail {
		t.Errorf("got the events %+v (%v), want the annotations of %+v", stored, err, e.Detail)
	}
}

// TestFaults checks the error and the number of attempts for each server failure.
func TestFaults(t *testing.T) {
	for name, c := range map[string]struct {
		fault    kubetest.Fault
		timeout  time.Duration // 0 = long
		err      string        // after "get pod default/web at URL: "; "" = success
		requests int           // exactly; 0 = more than one
	}{
		"forbidden":           {kubetest.Fault{Status: 403}, 0, "server returned 403 Forbidden: injected failure", 1},
		"unauthorized":        {kubetest.Fault{Status: 401}, 0, "server returned 401 Unauthorized: injected failure", 1},
		"conflict":            {kubetest.Fault{Status: 409}, 0, "server returned 409 Conflict: injected failure", 1},
		"missing page":        {kubetest.Fault{Status: 404, Plain: true}, 0, "server returned 404 Not Found: 404 page", 1},
		"too many":            {kubetest.Fault{Status: 429, Times: 2}, 0, "", 3},
		"429, then success":   {kubetest.Fault{Status: 429, RetryAfter: 1, Times: 1}, 0, "", 2},
		"too many for long":   {kubetest.Fault{Status: 429, RetryAfter: 60}, time.Second, "timed out; last response: 429 Too Many Requests: injected failure", 1},
		"briefly unavailable": {kubetest.Fault{Status: 503, Times: 3}, 0, "", 4},
		"always unavailable":  {kubetest.Fault{Status: 503}, 400 * time.Millisecond, "timed out; last response: 503 Service Unavailable: injected failure", 0},
		"broken":              {kubetest.Fault{Status: 500, Times: 1}, 0, "", 2},
		"hang":                {kubetest.Fault{Hang: true}, 200 * time.Millisecond, "timed out", 1},
		"slow":                {kubetest.Fault{Delay: 300 * time.Millisecond}, 0, "", 1},
		"hangs up once":       {kubetest.Fault{Drop: true, Times: 1}, 0, "", 0},
		"redirect":            {kubetest.Fault{Redirect: "https://elsewhere.example/x"}, 0, `refusing to follow a redirect: 307 to "https://elsewhere.example/x"`, 1},
		"half a body once":    {kubetest.Fault{Truncate: true, Times: 1}, 0, "", 2},
		"garbage":             {kubetest.Fault{Body: "<html>"}, 0, "unexpected response; check that the address is a Kubernetes API server: invalid character '<' looking for beginning of value", 1},
		"another object":      {kubetest.Fault{Body: `{"kind":"Pod","metadata":{"name":"db","namespace":"default"}}`}, 0, `unexpected response; check that the address is a Kubernetes API server: got "Pod" "default/db"`, 1},
		"no metadata":         {kubetest.Fault{Body: `{"kind":"Pod"}`}, 0, "unexpected response; check that the address is a Kubernetes API server: object has no metadata", 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := kubetest.New(t)
			s.Apply(objects)
			s.Inject(c.fault)

			ctx, cancel := context.WithTimeout(t.Context(), max(c.timeout, 0))
			if c.timeout == 0 {
				ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
			}
			defer cancel()
			start := time.Now()
			pod, err := client(t, s, nil).Pod(ctx, "default", "web")

			if want := "get pod default/web at " + s.URL() + ": " + c.err; c.err != "" && (err == nil || err.Error() != want) {
				t.Errorf("error %v\n want %s", err, want)
			}
			if c.err == "" && (err != nil || pod.Meta.UID != "u1") {
				t.Errorf("pod %+v, %v", pod, err)
			}
			if n := s.Count("get", "pods"); n != c.requests && (c.requests != 0 || n < 2) {
				t.Errorf("%d requests, want %d", n, c.requests)
			}
			if c.fault.RetryAfter == 1 && time.Since(start) < time.Second {
				t.Errorf("retried after %v", time.Since(start))
			}
		})
	}
}

func TestRefusedConnection(t *testing.T) {
	s := kubetest.New(t)
	c := client(t, s, nil)
	s.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err := c.Pod(ctx, "default", "web")
	if err == nil || !strings.HasPrefix(err.Error(), "get pod default/web at "+s.URL()+": timed out: dial tcp") ||
		!strings.HasSuffix(err.Error(), "connect: connection refused") {
		t.Errorf("error %v", err)
	}
}

func TestTokens(t *testing.T) {
	s := kubetest.New(t, kubetest.WithToken("t1"))
	s.Apply(objects)
	tokenFile := filepath.Join(t.TempDir(), "token")
	write := func(text string) {
		if err := os.WriteFile(tokenFile, []byte(text), 0o600); err != nil {
			t.Error(err)
		}
	}
	write("t1\n")

	inFile := client(t, s, func(_, user map[string]any) { delete(user, "token"); user["tokenFile"] = tokenFile })
	inConf := client(t, s, nil)
	for name, c := range map[string]*rest.Client{"file": inFile, "conf": inConf} {
		if _, err := c.Pod(t.Context(), "default", "web"); err != nil {
			t.Errorf("%s: got the error %v, want none", name, err)
		}
	}

	// The token is replaced between two requests, and while one is under way.
	s.SetTokens("t2")
	write("t2")
	if _, err := inFile.Pod(t.Context(), "default", "web"); err != nil {
		t.Error(err)
	}
	s.Inject(kubetest.Fault{Times: 1, Before: func() { s.SetTokens("t3"); write("t3") }, Status: 401})
	s.ResetRequests()
	if _, err := inFile.Pod(t.Context(), "default", "web"); err != nil || s.Count("", "") != 2 {
		t.Errorf("%d requests, %v", s.Count("", ""), err)
	}

	s.ResetRequests()
	if _, err := inConf.Pod(t.Context(), "default", "web"); rest.Code(err) != 401 || s.Count("", "") != 1 {
		t.Errorf("%d requests, %v", s.Count("", ""), err)
	}
	s.SetTokens("t4")
	s.ResetRequests()
	if _, err := inFile.Pod(t.Context(), "default", "web"); rest.Code(err) != 401 || s.Count("", "") != 2 {
		t.Errorf("%d requests, %v", s.Count("", ""), err)
	}

	for text, want := range map[string]string{"": "is empty", "a b": "does not contain a valid token", "a\x00": "does not contain a valid token"} {
		write(text)
		if _, err := inFile.Pod(t.Context(), "default", "web"); !errors.Is(err, rest.ErrCredentials) || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("token %q gives %v", text, err)
		}
	}
	both := client(t, s, func(_, user map[string]any) { user["tokenFile"] = "/none/of"; user["token"] = "t4" })
	if _, err := both.Pod(t.Context(), "default", "web"); err != nil {
		t.Error(err)
	}
}

func TestTLS(t *testing.T) {
	s := kubetest.New(t, kubetest.WithClientCertificates())
	s.Apply(objects)
	other := kubetest.New(t, kubetest.WithTLS())
	plain := kubetest.New(t)

	if _, err := client(t, s, nil).Pod(t.Context(), "default", "web"); err != nil {
		t.Error(err)
	}
	named := client(t, s, func(cluster, _ map[string]any) { cluster["tls-server-name"] = "kubernetes.default.svc" })
	if _, err := named.Pod(t.Context(), "default", "web"); err != nil {
		t.Error(err)
	}
	unchecked := client(t, s, func(cluster, _ map[string]any) {
		delete(cluster, "certificate-authority-data")
		cluster["insecure-skip-tls-verify"] = true
	})
	if _, err := unchecked.Pod(t.Context(), "default", "web"); err != nil {
		t.Error(err)
	}

	for name, edit := range map[string]func(cluster, user map[string]any){
		"another name":          func(cluster, _ map[string]any) { cluster["tls-server-name"] = "evil.example" },
		"another CA":            func(cluster, _ map[string]any) { cluster["server"] = other.URL() },
		"no CA":                 func(cluster, _ map[string]any) { delete(cluster, "certificate-authority-data") },
		"no client certificate": func(_, user map[string]any) { clear(user) },
		"a server without TLS":  func(cluster, _ map[string]any) { cluster["server"] = "https" + strings.TrimPrefix(plain.URL(), "http") },
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		_, err := client(t, s, edit).Pod(ctx, "default", "web")
		if !rest.Untrusted(err) || strings.Contains(err.Error(), "timed out") { // not retried
			t.Errorf("%s gives %v", name, err)
		}
		cancel()
	}
}

// TestWatch checks the events and the result of each way in which a stream can end.
func TestWatch(t *testing.T) {
	const first = `{"type":"DELETED","object":{"metadata":{"name":"a"}}}`
	for name, c := range map[string]struct {
		tail string
		want error
	}{
		"closed":      {"\n", nil},
		"cut":         {`{"type":"ADD`, rest.ErrInterrupted},
		"expired":     {`{"type":"ERROR","object":{"kind":"Status","metadata":{},"code":410}}`, rest.ErrInterrupted},
		"no metadata": {`{"type":"ADDED","object":{}}`, rest.ErrInterrupted},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, first+c.tail) }))
		t.Cleanup(server.Close)
		api := rest.New(&rest.Config{Server: &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}})
		var got string
		err := api.Watch(t.Context(), rest.Query{Resource: rest.Pods()}, "1", 0, func(change rest.Change, o rest.Object) {
			got += string(change) + " " + o.Meta.Name
		})
		if !errors.Is(err, c.want) || got != "DELETED a" {
			t.Errorf("%s: got %q and %v, want one deletion and %v", name, got, err, c.want)
		}
	}
}
