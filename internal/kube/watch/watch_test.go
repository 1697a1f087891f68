// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/wake"
)

// server is a transport that counts requests. It answers each with code and body, and keeps a successful
// response open for as long as the client does.
type server struct {
	code     int
	body     string
	requests atomic.Int64
	sent     byteCount // of the bodies
}

type byteCount struct{ atomic.Int64 }

func (c *byteCount) Write(b []byte) (int, error) {
	c.Add(int64(len(b)))
	return len(b), nil
}

func (s *server) RoundTrip(r *http.Request) (*http.Response, error) {
	s.requests.Add(1)
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(s.code)
	res := w.Result()
	if s.code == http.StatusOK {
		silence, end := io.Pipe()
		context.AfterFunc(r.Context(), func() { end.Close() })
		res.Body = io.NopCloser(io.MultiReader(io.TeeReader(strings.NewReader(s.body), &s.sent), silence))
	}
	return res, nil
}

// follow runs a cache of pods until the test ends.
func (s *server) follow(t *testing.T, optional time.Duration, trim func(*corev1.Pod) *string) *Cache[*corev1.Pod, string] {
	t.Helper()
	api, err := client.New(&clientrest.Config{Host: "http://127.0.0.1", Transport: s})
	if err != nil {
		t.Fatal(err)
	}
	c := New(api, Config[*corev1.Pod, string]{
		What:     "pods",
		Kind:     corev1.SchemeGroupVersion.WithKind("Pod"),
		Resource: "pods",
		Object:   &corev1.Pod{},
		List:     &corev1.PodList{},
		Trim:     trim,
		Optional: optional,
	}, slog.New(slog.DiscardHandler))
	go c.Run(t.Context())
	return c
}

func TestSilentWatchIsReplacedAfterItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{code: http.StatusOK, body: `{"type":"BOOKMARK","object":{"apiVersion":"v1","kind":"Pod",
			"metadata":{"resourceVersion":"1","annotations":{"k8s.io/initial-events-end":"true"}}}}`}
		c := s.follow(t, 0, nodeOf)
		wake.Pause(t.Context(), 4*time.Minute)
		if n, err := s.requests.Load(), c.SyncError(); n != 1 || err != nil {
			t.Errorf("an idle watch made %d requests and has error %v, want 1 and none", n, err)
		}
		wake.Pause(t.Context(), 7*time.Minute)
		if n := s.requests.Load(); n < 2 {
			t.Errorf("%d requests after the server missed its timeout, want a new watch", n)
		}
	})
}

func TestMissingOptionalCRDCostsOneRequestPerPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{code: http.StatusNotFound}
		c := s.follow(t, time.Minute, nodeOf)
		wake.Pause(t.Context(), time.Hour)
		if n := s.requests.Load(); n < 40 || n > 61 {
			t.Errorf("%d requests in an hour, want one every 60 to 90 seconds", n)
		}
		if err := c.SyncError(); err != nil {
			t.Errorf("SyncError = %v, want none", err)
		}
	})
}
