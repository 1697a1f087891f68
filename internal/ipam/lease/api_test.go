// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/rest"
)

// brokenServer gives the responses that a real API server does not give on demand. test/lab/api has the
// other tests of API.
type brokenServer struct {
	code     int // 0 refuses the connection
	body     string
	requests atomic.Int32
}

func (s *brokenServer) RoundTrip(*http.Request) (*http.Response, error) {
	s.requests.Add(1)
	if s.code == 0 {
		return nil, errNoAnswer
	}
	return &http.Response{StatusCode: s.code, Body: io.NopCloser(strings.NewReader(s.body))}, nil
}

func (s *brokenServer) allocator() *Allocator {
	return New(Config{
		Store: NewAPI(rest.NewWithTransport(&url.URL{Scheme: "http", Host: "127.0.0.1"}, s)), Node: "a",
		Journal: func() (string, error) { return "j", nil },
		Check:   func(Holder, netip.Addr) (ipam.TokenState, error) { return ipam.TokenLive, nil },
	})
}

func TestBrokenServer(t *testing.T) {
	for name, tt := range map[string]struct {
		server   *brokenServer
		attempts int32
		waits    time.Duration
	}{
		"no CRD":     {&brokenServer{code: http.StatusNotFound, body: "404 page not found"}, 1, 0},
		"forbidden":  {&brokenServer{code: http.StatusForbidden}, 1, 0},
		"overloaded": {&brokenServer{code: http.StatusTooManyRequests, body: `{"kind":"Status","details":{"retryAfterSeconds":2}}`}, writeAttempts, 8 * time.Second},
		"timeout":    {&brokenServer{code: http.StatusGatewayTimeout}, writeAttempts, 0},
		"a proxy":    {&brokenServer{code: http.StatusOK, body: `{"metadata":{}}`}, writeAttempts, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := tt.server.allocator()
			r := one
			start := time.Now()
			r.Tokens = []string{"t"}
			a.spaces[r.Network] = &spaceList{loaded: make(chan struct{})}
			close(a.spaces[r.Network].loaded)

			_, err := a.Allocate(t.Context(), Owner{Record: "r"}, []ipam.Request{r})

			n := tt.server.requests.Load()
			assert.Error(t, err, name)
			assert.NotErrorIs(t, err, ErrFull, name)
			assert.Equal(t, tt.attempts, n, name)
			assert.GreaterOrEqual(t, time.Since(start), tt.waits, name)

			ended, err := podEnded(t.Context(), a.cfg.Store, Reference{Namespace: "ns", Name: "p", UID: "u"})
			assert.Error(t, err, name)
			assert.False(t, ended, name)

			_, err = a.cfg.Store.Spaces(t.Context(), r.Network, "")
			assert.Error(t, err, name)
		})
	}
}

func TestListBackoff(t *testing.T) {
	for code, want := range map[int][2]int32{0: {10, 30}, http.StatusNotFound: {10, 30}, http.StatusForbidden: {10, 30}} {
		synctest.Test(t, func(t *testing.T) {
			server := &brokenServer{code: code}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			server.allocator().Run(ctx)
			if n := server.requests.Load(); n < want[0] || n > want[1] {
				t.Errorf("status %d: %d lists in 10 minutes, want %d to %d", code, n, want[0], want[1])
			}
		})
	}
}

// pagedServer answers by the continue token of a request.
type pagedServer map[string]string

func (s pagedServer) RoundTrip(r *http.Request) (*http.Response, error) {
	page := s[r.URL.Query().Get("continue")]
	if strings.Contains(r.URL.Query().Get("fieldSelector"), "!=old") {
		page = `"items":[]`
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`{"kind":"List",` + page + `}`))}, nil
}

func TestSpacesReadsPastAnEmptyPage(t *testing.T) {
	server := pagedServer{"": `"metadata":{"continue":"more"}`, "more": `"items":[{"spec":{"network":"ns/net","space":"old"}}]`}
	got, err := NewAPI(rest.NewWithTransport(&url.URL{Scheme: "http", Host: "127.0.0.1"}, server)).Spaces(t.Context(), "ns/net", "new")
	if len(got) != 1 || got[0] != "old" || err != nil {
		t.Errorf("got %q, %v; want the space old", got, err)
	}
}
