// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/wake"
)

// restartingServer ends its watches when down is closed, and refuses connections until up is closed. It
// then resumes any watch, as it may after a restore of etcd.
type restartingServer struct{ down, up chan struct{} }

func (s restartingServer) RoundTrip(r *http.Request) (*http.Response, error) {
	stop := s.down
	if wake.Closed(s.up) {
		stop = nil
	} else if wake.Closed(s.down) {
		return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	}
	first := ""
	if r.URL.Query().Has("sendInitialEvents") {
		first = `{"type":"BOOKMARK","object":{"apiVersion":"v1","kind":"Pod",
"metadata":{"resourceVersion":"1","annotations":{"k8s.io/initial-events-end":"true"}}}}`
	}
	silence, end := io.Pipe()
	go func() {
		defer end.Close()
		select {
		case <-stop:
		case <-r.Context().Done():
		}
	}()
	header := http.Header{"Content-Type": {"application/json"}}
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(io.MultiReader(strings.NewReader(first), silence))}, nil
}

func TestRelistListsOnceAfterAnOutageAndSpreadsTheLists(t *testing.T) {
	checkSpread(t, 15*time.Second, 15*time.Second)
	checkSpread(t, 0, 10*time.Second)
}

func checkSpread(t *testing.T, relist, spread time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		const nodes = 100
		s := restartingServer{make(chan struct{}), make(chan struct{})}
		api, err := client.New(&clientrest.Config{Host: "http://127.0.0.1", Transport: s})
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var mu sync.Mutex
		var lists []time.Time
		for range nodes {
			go New(api, Config[*corev1.Pod, string]{
				What:     "pods",
				Kind:     corev1.SchemeGroupVersion.WithKind("Pod"),
				Resource: "pods",
				Object:   &corev1.Pod{},
				List:     &corev1.PodList{},
				Trim:     nodeOf,
				Relist:   relist,
				Listed: func() {
					mu.Lock()
					defer mu.Unlock()
					lists = append(lists, time.Now())
				},
			}, slog.New(slog.DiscardHandler)).Run(ctx)
		}

		wake.Pause(ctx, 2*time.Minute)
		close(s.down)
		wake.Pause(ctx, time.Second)
		close(s.up)
		wake.Pause(ctx, spread)

		mu.Lock()
		defer mu.Unlock()
		if len(lists) != 2*nodes {
			t.Fatalf("%d lists, want one per node at the start and one after the outage", len(lists))
		}
		slices.SortFunc(lists, time.Time.Compare)
		if took := lists[2*nodes-1].Sub(lists[nodes]); took < spread/2 {
			t.Errorf("the nodes listed within %s, want about %s", took, spread)
		}
	})
}
