// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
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

// revisionServer accepts a watch from any revision, and cannot stream a list.
type revisionServer struct {
	revision, checks atomic.Int32
	timesOut         atomic.Bool // for the next request
	end              chan error  // ends a watch
}

func (s *revisionServer) RoundTrip(r *http.Request) (*http.Response, error) {
	if s.timesOut.Swap(false) {
		wake.Pause(r.Context(), 5*time.Second)
		return nil, os.ErrDeadlineExceeded
	}
	object := fmt.Sprintf(`{"apiVersion":"v1","kind":"PodList","metadata":{"resourceVersion":"%d"}}`, s.revision.Load())
	res := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader(object))}
	if r.URL.RawQuery == "limit=1" {
		s.checks.Add(1)
	}
	if r.URL.Query().Has("sendInitialEvents") {
		return nil, errors.ErrUnsupported
	}
	if !r.URL.Query().Has("watch") {
		return res, nil
	}
	body, events := io.Pipe()
	res.Body = body
	go func() {
		select {
		case err := <-s.end:
			events.CloseWithError(err)
		case <-r.Context().Done():
			events.Close()
		}
	}()
	return res, nil
}

func TestWatchResumesUnlessEtcdMayHaveBeenRestored(t *testing.T) {
	for name, tt := range map[string]struct {
		end                     error
		timesOut                bool
		revision, checks, lists int32
	}{
		"the server ends the watch":  {end: io.EOF, revision: 100, checks: 0, lists: 0},
		"the connection breaks":      {end: io.ErrUnexpectedEOF, revision: 100, checks: 1, lists: 0},
		"a restore passes unnoticed": {end: io.ErrUnexpectedEOF, revision: 99, checks: 1, lists: 1},
		"the revision has caught up": {end: io.EOF, timesOut: true, revision: 101, checks: 0, lists: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &revisionServer{end: make(chan error)}
			s.revision.Store(100)
			api, err := client.New(&clientrest.Config{Host: "http://127.0.0.1", Transport: s})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var lists atomic.Int32
			go New(api, Config[*corev1.Pod, string]{
				What:     "pods",
				Kind:     corev1.SchemeGroupVersion.WithKind("Pod"),
				Resource: "pods",
				Object:   &corev1.Pod{},
				List:     &corev1.PodList{},
				Trim:     nodeOf,
				Listed:   func() { lists.Add(1) },
			}, slog.New(slog.DiscardHandler)).Run(ctx)
			wake.Pause(ctx, time.Minute)

			lists.Store(0)
			s.revision.Store(tt.revision)
			s.timesOut.Store(tt.timesOut)
			s.end <- tt.end
			wake.Pause(ctx, time.Minute)

			if s.checks.Load() != tt.checks || lists.Load() != tt.lists {
				t.Errorf("%s: got %d checks and %d lists, want %d and %d", name, s.checks.Load(), lists.Load(), tt.checks, tt.lists)
			}
		})
	}
}
