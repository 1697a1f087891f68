// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lease

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/stretchr/testify/require"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/cause"
	"github.com/weftnet/weft/internal/ipam"
	"github.com/weftnet/weft/internal/kube/kubetest"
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
	return New(configOf(apiOver(s)))
}

func apiOver(server http.RoundTripper) *API {
	return NewAPI(rest.NewWithTransport(&url.URL{Scheme: "http", Host: "127.0.0.1"}, server))
}

// serve returns a store whose server has the objects of the manifests.
func serve(t *testing.T, manifests ...string) (*kubetest.Server, *API) {
	t.Helper()
	server := kubetest.New(t)
	for _, manifest := range manifests {
		server.Apply(manifest)
	}

	api, err := Connect(&clientrest.Config{Host: server.URL()})
	require.NoError(t, err)
	return server, api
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
		"refused":    {&brokenServer{}, writeAttempts, 0},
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
	got, err := apiOver(server).Spaces(t.Context(), "ns/net", "new")
	if len(got) != 1 || got[0] != "old" || err != nil {
		t.Errorf("got %q, %v; want the space old", got, err)
	}
}

func TestOnlyAnAnswerAboutTheObjectCountsAsAnotherWritersChange(t *testing.T) {
	l := Object("", "", onlyAddr)
	create := func(api *API) error { _, err := api.Create(t.Context(), l); return err }
	update := func(api *API) error { _, err := api.Update(t.Context(), l); return err }
	list := func(api *API) error { _, err := api.List(t.Context(), ""); return err }
	createClaim := func(api *API) error { _, err := api.CreateClaim(t.Context(), choosing("net", "")); return err }

	for name, tt := range map[string]struct {
		send   func(*API) error
		code   int
		reason string
		want   error // nil for none of the Store's errors
		cause  cause.ID
	}{
		"address is taken":       {send: create, code: http.StatusConflict, reason: "AlreadyExists", want: ErrExists},
		"lease has changed":      {send: update, code: http.StatusConflict, reason: "Conflict", want: ErrConflict},
		"lease is gone":          {send: update, code: http.StatusNotFound, reason: "NotFound", want: ErrMissing},
		"update is forbidden":    {send: update, code: http.StatusForbidden, reason: "Forbidden"},
		"quota has changed":      {send: createClaim, code: http.StatusConflict, reason: "Conflict"},
		"create without the CRD": {send: create, code: http.StatusNotFound, reason: "NotFound", cause: cause.IPAMDisabled},
		"list without the CRD":   {send: list, code: http.StatusNotFound, reason: "NotFound", cause: cause.IPAMDisabled},
		"claim without its CRD":  {send: createClaim, code: http.StatusNotFound, reason: "NotFound", cause: cause.IPAMClaimUnusable},
	} {
		t.Run(name, func(t *testing.T) {
			server := &brokenServer{code: tt.code, body: `{"kind":"Status","reason":"` + tt.reason + `"}`}

			err := tt.send(apiOver(server))

			require.Error(t, err)
			for _, known := range []error{ErrExists, ErrConflict, ErrMissing} {
				assert.Equal(t, errors.Is(tt.want, known), errors.Is(err, known), "whether %q is %q", err, known)
			}
			assert.Equal(t, tt.cause, cause.Of(err).Cause)
		})
	}
}

func TestAnswerThatIsNotTheStoredObjectIsAnError(t *testing.T) {
	for name, metadata := range map[string]string{
		"another object": `{"namespace":"ns","name":"other","uid":"1"}`,
		"no UID":         `{"namespace":"ns","name":"wanted"}`,
	} {
		t.Run(name, func(t *testing.T) {
			api := apiOver(&brokenServer{code: http.StatusOK, body: `{"kind":"Pod","apiVersion":"v1","metadata":` + metadata + `}`})

			_, errLease := api.Get(t.Context(), "wanted")
			_, errPod := api.Pod(t.Context(), "ns", "wanted")

			assert.ErrorIs(t, errLease, rest.ErrGarbage)
			assert.ErrorIs(t, errPod, rest.ErrGarbage)
		})
	}
}

// silentServer never answers.
type silentServer struct{}

func (silentServer) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestAgentGivesUpOnASilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := apiOver(silentServer{})

		start := time.Now()
		_, err := api.Get(t.Context(), "lease")
		assert.Error(t, err)
		assert.Equal(t, rest.RequestTimeout, time.Since(start))

		start = time.Now()
		_, err = api.List(t.Context(), "a")
		assert.Error(t, err)
		assert.LessOrEqual(t, time.Since(start), 3*rest.RequestTimeout)
	})
}

func TestWatchOfAFullRangeMissesNoFreedAddress(t *testing.T) {
	event := func(change, ip string) string {
		return fmt.Sprintf(`{"type":%q,"object":{"metadata":{"name":%q,"resourceVersion":"5"}}}`, change, Name("", netip.MustParseAddr(ip)))
	}
	const bookmark = `{"type":"BOOKMARK","object":{"metadata":{"resourceVersion":"9"}}}`

	for name, tt := range map[string]struct {
		events  string
		freed   []netip.Addr
		version string
	}{
		"deleted":                     {event("DELETED", "10.0.0.1") + bookmark, []netip.Addr{onlyAddr}, "1"},
		"deleted outside the range":   {event("DELETED", "10.0.0.3") + bookmark, nil, "9"},
		"leased again":                {event("DELETED", "10.0.0.1") + event("ADDED", "10.0.0.1") + bookmark, nil, "9"},
		"changed, without a bookmark": {event("MODIFIED", "10.0.0.1"), nil, "1"},
	} {
		t.Run(name, func(t *testing.T) {
			api := apiOver(&brokenServer{code: http.StatusOK, body: tt.events})

			freed, version, err := api.Freed(t.Context(), "", pair.Ranges[0].Usable, "1")

			require.NoError(t, err)
			assert.Equal(t, tt.freed, freed)
			assert.Equal(t, tt.version, version)
		})
	}
}

func TestAllEarlierSpacesOfANetworkAreFound(t *testing.T) {
	for name, fault := range map[string]kubetest.Fault{
		"with field selectors":    {},
		"without field selectors": {Times: 1, Status: http.StatusBadRequest},
	} {
		t.Run(name, func(t *testing.T) {
			server, api := serve(t)
			for _, space := range []string{"current", "red", "blue"} {
				server.PutObject(Object(space, "ns/net", onlyAddr))
			}
			server.PutObject(Object("green", "ns/other", onlyAddr))
			server.Inject(fault)

			got, err := api.Spaces(t.Context(), "ns/net", "current")

			require.NoError(t, err)
			assert.ElementsMatch(t, []string{"red", "blue"}, got)
		})
	}
}

func TestUnchangedAddressesOfTheNodesAreNotWrittenAgain(t *testing.T) {
	server, api := serve(t, `{kind: ConfigMap, metadata: {namespace: weft, name: weft-node-addresses}}`)

	require.NoError(t, api.SetNodeAddresses(t.Context(), "weft", []string{"10.0.0.1", "10.0.0.2"}))
	require.NoError(t, api.SetNodeAddresses(t.Context(), "weft", []string{"10.0.0.2", "10.0.0.1"}))

	assert.Equal(t, 1, server.Count("update", "configmaps"))
}
