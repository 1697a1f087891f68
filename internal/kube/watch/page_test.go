// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	clientrest "k8s.io/client-go/rest"

	"github.com/weftnet/weft/internal/eventually"
	"github.com/weftnet/weft/internal/kube/client"
	"github.com/weftnet/weft/internal/kube/kubetest"
	"github.com/weftnet/weft/internal/wake"
)

func TestPagesAreTrimmedAsTheyArrive(t *testing.T) {
	trimmed := make(chan struct{}, 3)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		page, _ := strconv.Atoi(q.Get("continue"))
		if q.Has("sendInitialEvents") {
			http.Error(w, "this server cannot stream lists", http.StatusBadRequest)
			return
		} else if q.Has("watch") {
			<-r.Context().Done()
			return
		}

		assert.Equal(t, "/api/v1/namespaces/x/pods", r.URL.Path)
		assert.Equal(t, "1", q.Get("limit"))
		assert.Empty(t, q.Get("resourceVersion"))
		assert.Len(t, trimmed, page)

		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"kind":"PodList","apiVersion":"v1","metadata":{"resourceVersion":"5","continue":%q},"items":[{"metadata":{"name":"p%d"}}]}`, []string{"1", "2", ""}[page], page)
	}))
	t.Cleanup(server.Close)

	api, err := client.New(&clientrest.Config{Host: server.URL})
	require.NoError(t, err)
	c := New(api, Config[*corev1.Pod, string]{
		What:      "pods",
		Kind:      corev1.SchemeGroupVersion.WithKind("Pod"),
		Resource:  "pods",
		Object:    &corev1.Pod{},
		List:      &corev1.PodList{},
		Namespace: "x",
		Page:      1,
		Trim:      func(p *corev1.Pod) *string { trimmed <- struct{}{}; return new(p.Name) },
	}, slog.New(slog.DiscardHandler))
	go c.Run(t.Context())
	eventually.True(t, "all three pods", func() bool { return len(c.All()) == 3 })
}

// pagedPods returns a server with the pods a, b and c, and a cache of their names that reads one per page.
func pagedPods(t *testing.T) (*kubetest.Server, *Cache[*corev1.Pod, string]) {
	t.Helper()
	server := kubetest.New(t)
	server.StreamLists(false)
	for _, name := range []string{"a", "b", "c"} {
		server.Apply("{kind: Pod, metadata: {name: " + name + "}}")
	}

	api, err := client.New(&clientrest.Config{Host: server.URL()})
	if err != nil {
		t.Fatal(err)
	}
	return server, New(api, Config[*corev1.Pod, string]{
		What:     "pods",
		Kind:     corev1.SchemeGroupVersion.WithKind("Pod"),
		Resource: "pods",
		Object:   &corev1.Pod{},
		List:     &corev1.PodList{},
		Page:     1,
		Trim:     func(p *corev1.Pod) *string { return new(p.Name) },
	}, slog.New(slog.DiscardHandler))
}

func TestFailedPageNeverEndsAList(t *testing.T) {
	for name, fault := range map[string]kubetest.Fault{
		"expired":      {Status: http.StatusGone},
		"throttled":    {Status: http.StatusTooManyRequests},
		"server error": {Status: http.StatusInternalServerError},
		"truncated":    {Truncate: true},
		"timeout":      {Hang: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, c := pagedPods(t)
			fault.Verb = "list"
			fault.Skip = 1
			fault.Times = 1
			server.Inject(fault)
			c.Timing.List = time.Second

			go c.Run(t.Context())
			eventually.True(t, "the first list", func() bool { return wake.Closed(c.Synced()) })

			if got := len(c.All()); got != 3 {
				t.Errorf("the synced cache has %d pods, want 3", got)
			}
		})
	}
}

func TestThrottledPageKeepsTheEarlierOnes(t *testing.T) {
	server, c := pagedPods(t)
	server.Inject(kubetest.Fault{Verb: "list", Skip: 2, Times: 1, Status: http.StatusTooManyRequests, RetryAfter: 1})

	go c.Run(t.Context())
	eventually.NoError(t, "the first list", c.SyncError)

	if got := server.Count("list", "pods"); got != 4 {
		t.Errorf("the list took %d requests, want 4: three pages and one retry", got)
	}
}

func TestSecondListReusesRowsAndSwapsIndexesAtOnce(t *testing.T) {
	server, c := pagedPods(t)
	everything := Index[string]{Name: "all", Keys: func(*string) []string { return []string{""} }}
	c.AddIndex(everything)
	c.store.cfg.Changed = func(name types.NamespacedName, _, _ *string) {
		if got := len(c.Find(everything, "")); got != 3 {
			t.Errorf("at the change of %s, the index has %d rows, want 3", name, got)
		}
	}
	go c.Run(t.Context())
	eventually.True(t, "the watch", func() bool { return server.Watches("pods") == 1 })
	first := c.Get("default", "a")

	server.Inject(kubetest.Fault{Verb: "list", Times: 1, Before: func() {
		server.Delete("pods", "default", "c")
		server.Apply("{kind: Pod, metadata: {name: d}}")
	}})
	server.Compact()
	eventually.True(t, "the second list", func() bool { return c.Get("default", "d") != nil })

	if c.Get("default", "a") != first {
		t.Error("the unchanged pod has a new row, want that of the first list")
	}
}
